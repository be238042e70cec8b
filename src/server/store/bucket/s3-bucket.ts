import type { Readable } from 'node:stream'
import {
  AbortMultipartUploadCommand,
  type CompletedPart,
  CompleteMultipartUploadCommand,
  CreateMultipartUploadCommand,
  DeleteObjectCommand,
  GetObjectCommand,
  HeadObjectCommand,
  ListObjectsCommand,
  ListObjectsV2Command,
  type ListObjectsV2CommandOutput,
  PutObjectCommand,
  type PutObjectCommandInput,
  type S3Client,
  UploadPartCommand,
} from '@aws-sdk/client-s3'
import { MirrorError } from '../../../base/errors.ts'
import { redactSecrets } from '../../../base/redaction.ts'
import type { Bucket, BucketObjectBody, BucketObjectStat, BucketUploadSource, MultipartUpload } from './bucket.ts'
import { parseBucketPath } from './bucket-connection.ts'
import {
  type BucketOptions,
  type BucketRequest,
  BucketRequester,
  receiveBucketDownload,
  sendBucketUpload,
} from './bucket-requester.ts'
import { readBucketObjectText } from './read-object.ts'
import { createS3Client, type S3ConnectionSettings } from './s3-client.ts'
import { S3CredentialRenewal } from './s3-credentials.ts'
import { S3Dialect } from './s3-dialect.ts'
import { type AwsSdkError, ignoreBucketWriteConflict, ignoreMissingBucketObject } from './s3-error.ts'

/** A page has 1,000 objects. */
const MAX_PAGES = 1_000

/** Makes no request yet. The caller disposes of the bucket. */
export function openS3Bucket(connection: S3ConnectionSettings, options: BucketOptions = {}): Bucket {
  return new S3Bucket(connection, options)
}

class S3Bucket implements Bucket {
  readonly name: string
  readonly #client: S3Client
  readonly #bucket: string
  readonly #prefix: string
  readonly #requester: BucketRequester
  readonly #encryption: Pick<PutObjectCommandInput, 'ServerSideEncryption' | 'SSEKMSKeyId'>
  readonly #dialect = new S3Dialect()

  constructor(connection: S3ConnectionSettings, options: BucketOptions) {
    const { bucket, endpoint, kmsKeyId, encryption = kmsKeyId === undefined ? undefined : 'aws:kms' } = connection
    const renewal = new S3CredentialRenewal(options.log)
    const client = createS3Client(connection, renewal)
    const path = parseBucketPath(bucket)
    this.name = endpoint === undefined ? bucket : `${bucket} at ${redactSecrets(endpoint)}`
    this.#client = client
    this.#bucket = path.bucket
    this.#prefix = path.prefix
    this.#encryption = { ServerSideEncryption: encryption, SSEKMSKeyId: kmsKeyId }
    this.#requester = new BucketRequester(
      {
        name: this.name,
        signIn: () => client.config.credentials(),
        explain: (error, request) => renewal.explain(error as AwsSdkError, request),
      },
      options,
    )
    client.middlewareStack.add(
      (next) => async (request) => {
        const output = await next(request)
        this.#requester.recordResponse((output.response as { headers: Record<string, string> }).headers.date)
        return output
      },
      { step: 'deserialize', priority: 'low' },
    )
  }

  now(): number {
    return this.#requester.now()
  }

  unresponsiveForMs(): number {
    return this.#requester.unresponsiveForMs()
  }

  read(name: string): Promise<{ text: string; etag: string } | undefined> {
    return this.download(name, readBucketObjectText)
  }

  write(name: string, text: string, { replaces }: { replaces: string | undefined }): Promise<string | undefined> {
    const object = { ...this.#locate(name), ...this.#encryption, Body: text, ContentType: 'application/json' }
    const put = (condition: { IfNoneMatch: '*' } | { IfMatch: string }) =>
      this.#requester.run('write', async (request) => {
        const send = (checksum: object) => {
          request.restartTimeout()
          return this.#client.send(new PutObjectCommand({ ...object, ...condition, ...checksum }), request)
        }
        return (await this.#dialect.upload(() => [text], send, request.abortSignal).catch(ignoreBucketWriteConflict))
          ?.ETag
      })
    return replaces === undefined
      ? put({ IfNoneMatch: '*' })
      : this.#dialect.ifMatch(replaces, (IfMatch) => put({ IfMatch }))
  }

  download<T>(
    name: string,
    receive: (body: BucketObjectBody) => Promise<T>,
    signal?: AbortSignal,
  ): Promise<T | undefined> {
    const send = async (request: BucketRequest): Promise<T | undefined> => {
      const found = await this.#client
        .send(new GetObjectCommand(this.#locate(name)), request)
        .catch(ignoreMissingBucketObject)
      if (found === undefined) return undefined
      const { ContentLength: size = 0, ETag: etag = '', Body } = found
      return await receiveBucketDownload(Body as Readable, request, (bytes) => receive({ size, etag, bytes }))
    }
    return this.#requester.run('read', send, signal)
  }

  async upload(name: string, body: BucketUploadSource): Promise<void> {
    await this.#put(body, (content, request) =>
      this.#client.send(new PutObjectCommand({ ...this.#locate(name), ...this.#encryption, ...content }), request),
    )
  }

  async beginUpload(name: string): Promise<MultipartUpload> {
    const client = this.#client
    const begin = new CreateMultipartUploadCommand({ ...this.#locate(name), ...this.#encryption })
    const { UploadId } = await this.#requester.run('write', (request) => client.send(begin, request))
    const upload = { ...this.#locate(name), UploadId }
    const Parts: CompletedPart[] = []
    let isComplete = false
    return {
      add: async (body) => {
        const part = { ...upload, PartNumber: Parts.length + 1 }
        const { ETag } = await this.#put(body, (content, request) =>
          client.send(new UploadPartCommand({ ...part, ...content }), request),
        )
        Parts.push({ ETag, PartNumber: part.PartNumber })
      },
      complete: async () => {
        const complete = new CompleteMultipartUploadCommand({ ...upload, MultipartUpload: { Parts } })
        await this.#requester.run('write', (request) => client.send(complete, request))
        isComplete = true
      },
      [Symbol.asyncDispose]: async () => {
        const abort = new AbortMultipartUploadCommand(upload)
        // A lifecycle rule has to delete any parts that remain, as after a crash.
        if (!isComplete)
          await this.#requester.run('delete', (request) => client.send(abort, request)).catch(() => undefined)
      },
    }
  }

  async stat(name: string): Promise<BucketObjectStat | undefined> {
    const head = new HeadObjectCommand(this.#locate(name))
    const found = await this.#requester.run('read', (request) =>
      this.#client.send(head, request).catch(ignoreMissingBucketObject),
    )
    if (found === undefined) return undefined
    const { ETag: etag = '', ContentLength: size = 0, VersionId = 'null' } = found
    return {
      name,
      etag,
      size,
      modifiedAt: this.#getModifiedAt(found),
      ...(VersionId !== 'null' && { isVersioned: true }),
    }
  }

  async delete(name: string): Promise<{ isRepeated: boolean }> {
    const command = new DeleteObjectCommand(this.#locate(name))
    const { $metadata } = await this.#requester.run('delete', (request) =>
      this.#client.send(command, request).catch((error: AwsSdkError) => ignoreMissingBucketObject(error) ?? error),
    )
    return { isRepeated: $metadata?.attempts !== 1 }
  }

  async *list(prefix: string): AsyncIterable<BucketObjectStat> {
    const where = { Bucket: this.#bucket, Prefix: this.#prefix + prefix }
    let next: string | undefined
    let Marker: string | undefined
    for (let pages = 0; pages < MAX_PAGES; pages++) {
      const page: ListObjectsV2CommandOutput = await this.#requester.run('list', (request) =>
        Marker === undefined
          ? this.#client.send(new ListObjectsV2Command({ ...where, ContinuationToken: next }), request)
          : this.#client.send(new ListObjectsCommand({ ...where, Marker }), request),
      )
      for (const { Key = '', ETag = '', Size = 0, ...rest } of page.Contents ?? [])
        yield { name: Key.slice(this.#prefix.length), etag: ETag, size: Size, modifiedAt: this.#getModifiedAt(rest) }
      if (!page.IsTruncated) return
      next = page.NextContinuationToken
      // Older Ceph and Huawei OBS know only the first version of listing, which continues after a key.
      Marker = next ? undefined : page.Contents?.at(-1)?.Key
    }
    const message = `the bucket ${this.name} has more than a million objects below ${prefix}`
    throw new MirrorError('BUCKET_REFUSED', message, { operation: 'list' })
  }

  [Symbol.dispose](): void {
    this.#requester[Symbol.dispose]()
    this.#client.destroy()
  }

  #put<T>(
    source: BucketUploadSource,
    send: (content: { Body: Readable; ContentLength: number }, request: BucketRequest) => Promise<T>,
  ): Promise<T> {
    return this.#requester.upload(source.size, (request) => {
      const sendOnce = (checksum: object): Promise<T> =>
        sendBucketUpload(source, request, (Body) => send({ Body, ContentLength: source.size, ...checksum }, request))
      return this.#dialect.upload(() => request.watch(source.read()), sendOnce, request.abortSignal)
    })
  }

  #getModifiedAt({ LastModified }: { LastModified?: Date | undefined }): number {
    return LastModified?.getTime() ?? this.now()
  }

  #locate(name: string): { Bucket: string; Key: string } {
    return { Bucket: this.#bucket, Key: this.#prefix + name }
  }
}
