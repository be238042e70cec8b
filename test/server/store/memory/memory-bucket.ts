import { hash } from 'node:crypto'
import { Readable } from 'node:stream'
import type { Bucket, BucketObjectStat } from '../../../../src/server/store/bucket/bucket.ts'

/** A bucket in memory, for tests that must control the order of requests. It takes only small uploads. */
export function createMemoryBucket(): Bucket {
  const objects = new Map<string, BucketObjectStat & { body: Buffer }>()
  let time = 0
  const store = (name: string, body: Buffer): string => {
    const etag = hash('md5', body)
    objects.set(name, { name, body, etag, size: body.length, modifiedAt: Date.now() })
    return etag
  }
  return {
    name: 'in memory',
    // No real bucket completes two writes of one object within a millisecond.
    now() {
      time = Math.max(time + 1, Date.now())
      return time
    },
    unresponsiveForMs: () => 0,
    async read(name) {
      const found = objects.get(name)
      return found && { text: found.body.toString(), etag: found.etag }
    },
    write: async (name, text, { replaces }) =>
      objects.get(name)?.etag === replaces ? store(name, Buffer.from(text)) : undefined,
    async download(name, receive) {
      const found = objects.get(name)
      return found && (await receive({ ...found, bytes: Readable.from([found.body]) }))
    },
    upload: async (name, source) => void store(name, Buffer.concat(await Array.fromAsync(source.read()))),
    beginUpload: () => Promise.reject(new Error('this bucket has no multipart uploads')),
    stat: async (name) => objects.get(name),
    async delete(name) {
      objects.delete(name)
      return { isRepeated: false }
    },
    async *list(prefix) {
      yield* [...objects.values()].filter(({ name }) => name.startsWith(prefix))
    },
    [Symbol.dispose]() {},
  }
}
