import { PassThrough } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type { Bucket, BucketObjectBody } from './bucket.ts'

/** The largest record is the encrypted request of a job: 32 MB, and a third more in base64. */
const MAX_TEXT_BYTES = 48_000_000

/** Receives a small object for `Bucket.read`. */
export async function readBucketObjectText({ bytes, etag }: BucketObjectBody): Promise<{ text: string; etag: string }> {
  const chunks: Uint8Array[] = []
  let size = 0
  for await (const chunk of bytes) {
    size += chunk.length
    if (size > MAX_TEXT_BYTES) break
    chunks.push(chunk)
  }
  return { text: Buffer.concat(chunks).toString(), etag }
}

/**
 * The bytes of a large object; none if there is no such object.
 * @throws MirrorError `BUCKET_*` while they are read
 */
export async function* streamBucketObject(bucket: Bucket, name: string): AsyncIterable<Buffer> {
  const chunks = new PassThrough()
  bucket
    .download(name, ({ bytes }) => pipeline(bytes, chunks))
    .then(
      () => chunks.end(),
      (error: Error) => chunks.destroy(error),
    )
  yield* chunks
}
