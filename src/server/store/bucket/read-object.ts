import { PassThrough } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type { Bucket } from './bucket.ts'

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
