import { randomUUID } from 'node:crypto'
import type { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import type { BlobItem, BlockBlobClient, ContainerClient } from '@azure/storage-blob'
import { MirrorError } from '../../../base/errors.ts'
import { redactSecrets } from '../../../base/redaction.ts'
import { createAzureContainerClient } from './azure-client.ts'
import {
  type AzureSdkError,
  explainAzureError,
  ignoreAzureWriteConflict,
  ignoreMissingAzureBlob,
  isTransientAzureError,
} from './azure-error.ts'
import { type AzureAccountSettings, chooseAzureSignIn } from './azure-sign-in.ts'
import type { Bucket, BucketObjectBody, BucketObjectStat, BucketUploadSource, MultipartUpload } from './bucket.ts'
import {
  type BucketAgents,
  type BucketConnectionSettings,
  createBucketAgents,
  parseBucketPath,
} from './bucket-connection.ts'
import {
  type BucketOptions,
  type BucketRequest,
  BucketRequester,
  receiveBucketDownload,
  sendBucketUpload,
} from './bucket-requester.ts'
import { readBucketObjectText } from './read-object.ts'

/** Parsing the default of 5,000 would hold up other requests. */
const PAGE_SIZE = 1_000
/** Enough for a million objects, although a page can be short or empty. */
const MAX_PAGES = 10_000
const MAX_RETRY_DELAY_MS = 100

export interface AzureConnectionSettings extends BucketConnectionSettings {
  readonly azure: AzureAccountSettings
  /** Has the variables of a workload identity or service principal. */
  readonly env: NodeJS.ProcessEnv
}

/**
 * Makes no request yet. The caller disposes of the bucket.
 * @throws MirrorError `CONFIGURATION` if there is no way to sign in
 */
export function openAzureBucket(connection: AzureConnectionSettings, options: BucketOptions = {}): Bucket {
  return new AzureBucket(connection, options)
}

class AzureBucket implements Bucket {
  readonly name: string
  readonly #container: ContainerClient
  readonly #prefix: string
  readonly #agents: BucketAgents
  readonly #requester: BucketRequester
  readonly #closed = new AbortController()
  /** Only the response to a delete shows it, and the probe of a bucket sends one. */
  #hasSoftDelete = false

  constructor(connection: AzureConnectionSettings, options: BucketOptions) {
    const { azure, env, network } = connection
    const { log } = options
    const endpoint = (connection.endpoint ?? `https://${azure.account}.blob.core.windows.net`).replace(/\/$/, '')
    const { bucket, prefix } = parseBucketPath(connection.bucket)
    this.#agents = createBucketAgents(network)
    const { httpAgent, httpsAgent } = this.#agents
    const signIn = chooseAzureSignIn(azure, { endpoint, env, httpsAgent, closed: this.#closed.signal, log })
    log?.info({ account: azure.account }, `signing in to Azure with ${signIn.name}`)
    this.name = `${connection.bucket} at ${redactSecrets(endpoint)}`
    const agent = endpoint.startsWith('https:') ? httpsAgent : httpAgent
    this.#container = createAzureContainerClient(`${endpoint}/${bucket}`, signIn, agent)
    this.#prefix = prefix
    const explain = (error: unknown) => explainAzureError(error as AzureSdkError, signIn)
    this.#requester = new BucketRequester({ name: this.name, signIn: signIn.getToken, explain }, options)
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
    const conditions = replaces === undefined ? { ifNoneMatch: '*' } : { ifMatch: replaces }
    const options = { conditions, blobHTTPHeaders: { blobContentType: 'application/json' } }
    return this.#requester.run('write', async ({ abortSignal }) => {
      const put = () => this.#blob(name).upload(text, Buffer.byteLength(text), { ...options, abortSignal })
      return (await this.#send(put, abortSignal).catch(ignoreAzureWriteConflict))?.etag
    })
  }

  download<T>(
    name: string,
    receive: (body: BucketObjectBody) => Promise<T>,
    signal?: AbortSignal,
  ): Promise<T | undefined> {
    const send = async (request: BucketRequest): Promise<T | undefined> => {
      const { abortSignal } = request
      const get = () => this.#blob(name).download(0, undefined, { abortSignal, maxRetryRequests: 0 })
      const found = await this.#send(get, abortSignal).catch(ignoreMissingAzureBlob)
      if (found === undefined) return undefined
      const { contentLength: size = 0, etag = '', readableStreamBody } = found
      return await receiveBucketDownload(readableStreamBody as Readable, request, (bytes) =>
        receive({ size, etag, bytes }),
      )
    }
    return this.#requester.run('read', send, signal)
  }

  upload(name: string, source: BucketUploadSource): Promise<void> {
    return this.#put(source, (body, abortSignal) => this.#blob(name).upload(body, source.size, { abortSignal }))
  }

  async beginUpload(name: string): Promise<MultipartUpload> {
    const blob = this.#blob(name)
    const blockIds: string[] = []
    return {
      add: async (source) => {
        // All uploads of a name share their uncommitted blocks, whose IDs must have the same length.
        const id = btoa(randomUUID())
        await this.#put(source, (body, abortSignal) => blob.stageBlock(id, body, source.size, { abortSignal }))
        blockIds.push(id)
      },
      complete: () =>
        this.#requester.run('write', async ({ abortSignal }) => {
          await this.#send(() => blob.commitBlockList(blockIds, { abortSignal }), abortSignal)
        }),
      // Azure has no abort. It deletes uncommitted blocks at the next write of the blob, or after a week.
      [Symbol.asyncDispose]: async () => undefined,
    }
  }

  stat(name: string): Promise<BucketObjectStat | undefined> {
    return this.#requester.run('read', async ({ abortSignal }) => {
      const head = () => this.#blob(name).getProperties({ abortSignal })
      const found = await this.#send(head, abortSignal).catch(ignoreMissingAzureBlob)
      if (found === undefined) return undefined
      if (found.etag === undefined) throw new Error('the response has no ETag')
      const isVersioned = found.versionId !== undefined || this.#hasSoftDelete
      return { ...this.#toStat(name, found), ...(isVersioned && { isVersioned }) }
    })
  }

  delete(name: string): Promise<{ isRepeated: boolean }> {
    return this.#requester.run('delete', async ({ abortSignal }) => {
      let attempts = 0
      const send = () => {
        attempts++
        return this.#blob(name).delete({ abortSignal })
      }
      const deleted = await this.#send(send, abortSignal).catch(ignoreMissingAzureBlob)
      if (deleted) this.#hasSoftDelete = deleted._response.headers.get('x-ms-delete-type-permanent') === 'false'
      return { isRepeated: attempts > 1 }
    })
  }

  async *list(prefix: string): AsyncIterable<BucketObjectStat> {
    let marker = ''
    for (let pages = 0; pages < MAX_PAGES; pages++) {
      const page = await this.#listPage(prefix, marker)
      for (const { name, properties } of page.blobs.filter((blob) => !isDirectory(blob)))
        yield this.#toStat(decodeBlobName(name.slice(this.#prefix.length)), properties)
      if (page.marker === '') return
      marker = page.marker
    }
    const message = `the bucket ${this.name} has too many objects below ${prefix}: its listing did not end`
    throw new MirrorError('BUCKET_REFUSED', message, { operation: 'list' })
  }

  [Symbol.dispose](): void {
    this.#requester[Symbol.dispose]()
    this.#closed.abort()
    this.#agents.httpAgent.destroy()
    this.#agents.httpsAgent.destroy()
  }

  #listPage(prefix: string, marker: string): Promise<{ blobs: BlobItem[]; marker: string }> {
    return this.#requester.run('list', async ({ abortSignal }) => {
      const get = async () => {
        const listing = this.#container.listBlobsFlat({
          prefix: this.#prefix + encodeBlobName(prefix),
          includeMetadata: true,
          abortSignal,
        })
        const pages = listing.byPage({ maxPageSize: PAGE_SIZE, ...(marker !== '' && { continuationToken: marker }) })
        return (await pages.next()).value
      }
      const { segment, continuationToken = '' } = await this.#send(get, abortSignal)
      return { blobs: segment.blobItems, marker: continuationToken }
    })
  }

  #put(
    source: BucketUploadSource,
    send: (body: () => Readable, abortSignal: AbortSignal) => Promise<AzureResponse>,
  ): Promise<void> {
    return this.#requester.upload(source.size, async (request) => {
      const sendOnce = () => sendBucketUpload(source, request, (body) => send(() => body, request.abortSignal))
      await this.#send(sendOnce, request.abortSignal)
    })
  }

  /** Sends a request, and repeats it once if that may help, as after a pooled connection was closed. */
  async #send<T extends AzureResponse>(send: () => Promise<T>, signal: AbortSignal): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      try {
        const result = await send()
        this.#requester.recordResponse(result._response.headers.get('date'))
        return result
      } catch (error) {
        const { response } = error as AzureSdkError
        if (response !== undefined) this.#requester.recordResponse(response.headers.get('date'))
        if (attempt > 1 || !isTransientAzureError(error as AzureSdkError)) throw error
      }
      await sleep(Math.random() * MAX_RETRY_DELAY_MS, undefined, { signal })
    }
  }

  #toStat(name: string, properties: { etag?: string; contentLength?: number; lastModified?: Date }): BucketObjectStat {
    const { etag = '', contentLength: size = 0, lastModified } = properties
    // Headers have an ETag in quotes, and listings have it without them.
    return { name, etag: `"${etag.replaceAll('"', '')}"`, size, modifiedAt: lastModified?.getTime() ?? this.now() }
  }

  #blob(name: string): BlockBlobClient {
    return this.#container.getBlockBlobClient(this.#prefix + encodeBlobName(name))
  }
}

interface AzureResponse {
  readonly _response: { readonly headers: { get(name: string): string | undefined } }
}

/** Azure drops the final dot of a directory. Our own names have only lowercase escapes, so this one is unambiguous. */
function encodeBlobName(name: string): string {
  return name.replaceAll('./', '%2E/')
}

function decodeBlobName(name: string): string {
  return name.replaceAll('%2E/', './')
}

/** An account with a hierarchical namespace lists each directory as an empty blob. */
function isDirectory({ metadata }: BlobItem): boolean {
  return metadata?.hdi_isfolder === 'true'
}
