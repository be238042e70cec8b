import { createHash, randomBytes } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { describe, expect, test } from 'vitest'
import type { BlobReader, BlobStat, BlobStore } from '../../../src/server/store/blob-store.ts'

/** An initially empty store. */
export interface BlobStoreUnderTest extends AsyncDisposable {
  readonly store: BlobStore
}

const hex = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')

async function readToEnd(blob: BlobReader): Promise<Buffer> {
  const parts: Buffer[] = []
  for (let position = 0; ; ) {
    const part = Buffer.alloc(70_000)
    const count = await blob.read(part, position, part.length)
    if (count === 0) return Buffer.concat(parts)
    parts.push(part.subarray(0, count))
    position += count
  }
}

async function listed(store: BlobStore, prefix?: string): Promise<BlobStat[]> {
  const found: BlobStat[] = []
  for await (const stat of store.list(prefix)) found.push(stat)
  return found
}

async function contentOf(store: BlobStore, digest: string): Promise<Buffer | undefined> {
  await using blob = await store.open(digest)
  return blob && (await readToEnd(blob))
}

export function describeBlobStoreContract(name: string, create: () => Promise<BlobStoreUnderTest>): void {
  describe(`BlobStore contract: ${name}`, () => {
    for (const sizes of [
      [0],
      [1],
      [5, 0, 7],
      [1 << 20],
      [(1 << 20) - 1, 2, 1 << 20, 3],
      [3_500_000, 1, 65_536, 65_536],
    ]) {
      test(`a blob appended in chunks of ${sizes.join(', ')} bytes is read back unchanged`, async () => {
        await using subject = await create()
        const { store } = subject
        const bytes = randomBytes(sizes.reduce((sum, size) => sum + size, 0))
        await using incoming = await store.create()
        let start = 0
        for (const size of sizes) {
          // The buffer is overwritten afterward, so the store must not keep a reference to it.
          const chunk = Buffer.from(bytes.subarray(start, start + size))
          await incoming.append(chunk)
          chunk.fill(0)
          start += size
          expect(incoming.size).toBe(start)
        }
        expect(incoming.digest()).toBe(hex(bytes))
        const stat = await incoming.commit()
        expect(stat).toMatchObject({ digest: hex(bytes), size: bytes.length })
        expect(await store.stat(stat.digest)).toEqual(stat)
        expect((await contentOf(store, stat.digest))?.equals(bytes)).toBe(true)
        expect((await store.read(stat.digest))?.equals(bytes)).toBe(true)
      })
    }

    test('an uncommitted blob is invisible, and disposing of it leaves nothing behind', async () => {
      await using subject = await create()
      const bytes = randomBytes(100)
      {
        await using incoming = await subject.store.create()
        await incoming.append(bytes)
        expect(incoming.digest()).toBe(hex(bytes))
        expect(await subject.store.stat(hex(bytes))).toBeUndefined()
        expect(await listed(subject.store)).toEqual([])
      }
      expect(await subject.store.open(hex(bytes))).toBeUndefined()
    })

    test('restarting an incoming blob discards the bytes written so far', async () => {
      await using subject = await create()
      await using incoming = await subject.store.create()
      await incoming.append(randomBytes(3_000_000))
      incoming.digest()
      await incoming.restart()
      expect(incoming.size).toBe(0)
      await incoming.append(Buffer.from('new'))
      const stat = await incoming.commit()
      expect(stat.digest).toBe(hex(Buffer.from('new')))
      expect(await subject.store.read(stat.digest)).toEqual(Buffer.from('new'))
    })

    test('a reader of an incoming blob sees appended bytes immediately, from any position', async () => {
      await using subject = await create()
      const bytes = randomBytes(9_000_000)
      await using incoming = await subject.store.create()
      await using early = incoming.follow()
      expect(await early.read(Buffer.alloc(10), 0, 10)).toBe(0)
      const received: Buffer[] = []
      let position = 0
      // Chunks both larger and smaller than a store's write buffer.
      for (let round = 0, end = 0; end < bytes.length; round += 1) {
        const start = end
        end = Math.min(bytes.length, start + ([65_536, 1, 3_000_000, 500_000][round % 4] ?? 0))
        await incoming.append(bytes.subarray(start, end))
        for (;;) {
          const part = Buffer.alloc(256 * 1024)
          const count = await early.read(part, position, part.length)
          if (count === 0) break
          received.push(part.subarray(0, count))
          position += count
        }
        expect(position).toBe(end)
      }
      expect(Buffer.concat(received).equals(bytes)).toBe(true)
      await using late = incoming.follow()
      expect((await readToEnd(late)).equals(bytes)).toBe(true)
      const middle = Buffer.alloc(5)
      expect(await late.read(middle, 1_048_574, 99)).toBeGreaterThan(0)
      expect(middle.subarray(0, 2).equals(bytes.subarray(1_048_574, 1_048_576))).toBe(true)
    })

    test('concurrent readers of an incoming blob get exactly the appended bytes', async () => {
      await using subject = await create()
      const bytes = randomBytes(6_000_000)
      await using incoming = await subject.store.create()
      const readAll = async (): Promise<Buffer> => {
        await using follower = incoming.follow()
        const whole = Buffer.alloc(bytes.length)
        for (let position = 0; position < bytes.length; ) {
          const count = await follower.read(whole.subarray(position), position, 100_000)
          if (count === 0) await new Promise((resolve) => setImmediate(resolve))
          position += count
        }
        return whole
      }
      const followers = Array.from({ length: 4 }, readAll)
      for (let start = 0; start < bytes.length; start += 70_000) {
        await incoming.append(bytes.subarray(start, start + 70_000))
        if (start % 5 === 0) await new Promise((resolve) => setImmediate(resolve))
      }
      for (const read of await Promise.all(followers)) expect(read.equals(bytes)).toBe(true)
    })

    test('a reader of an incoming blob never mixes bytes from before and after a restart', async () => {
      await using subject = await create()
      const [old, fresh] = [randomBytes(2_500_000), randomBytes(2_500_000)]
      await using incoming = await subject.store.create()
      await incoming.append(old)
      await using before = incoming.follow()
      await incoming.restart()
      await incoming.append(fresh)
      await using after = incoming.follow()
      const seen = await readToEnd(before)
      expect(seen.equals(old.subarray(0, seen.length))).toBe(true)
      expect((await readToEnd(after)).equals(fresh)).toBe(true)
    })

    test('a reader of an incoming blob keeps working after commit and deletion, until it is closed', async () => {
      await using subject = await create()
      const bytes = randomBytes(1_300_000)
      const incoming = await subject.store.create()
      await incoming.append(bytes)
      const follower = incoming.follow()
      const { digest } = await incoming.commit()
      expect(() => incoming.follow()).toThrow(expect.objectContaining({ code: 'STORAGE_FAILED' }))
      await incoming[Symbol.asyncDispose]()
      expect((await readToEnd(follower)).equals(bytes)).toBe(true)
      await subject.store.delete(digest)
      expect((await readToEnd(follower)).equals(bytes)).toBe(true)
      await follower[Symbol.asyncDispose]()
      await follower[Symbol.asyncDispose]()
      await expect(follower.read(Buffer.alloc(1), 0, 1)).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
    })

    test('an incoming blob rejects writes after digest, commit or disposal', async () => {
      await using subject = await create()
      await using incoming = await subject.store.create()
      incoming.digest()
      await expect(incoming.append(Buffer.from('x'))).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
      const stat = await incoming.commit()
      expect(await incoming.commit()).toEqual(stat)
      await expect(incoming.restart()).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
      const other = await subject.store.create()
      await other[Symbol.asyncDispose]()
      await other[Symbol.asyncDispose]()
      await expect(other.append(Buffer.from('x'))).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
      await expect(other.commit()).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
    })

    test('identical content is stored as one blob, even when written concurrently', async () => {
      await using subject = await create()
      const bytes = randomBytes(10_000)
      const stats = await Promise.all(Array.from({ length: 5 }, () => subject.store.put(bytes)))
      await using incoming = await subject.store.create()
      await incoming.append(bytes)
      await incoming.commit()
      expect(new Set(stats.map((stat) => stat.digest))).toEqual(new Set([hex(bytes)]))
      expect((await listed(subject.store)).map(({ digest, size }) => ({ digest, size }))).toEqual([
        { digest: hex(bytes), size: 10_000 },
      ])
    })

    test('a stored blob is not changed by a second put', async () => {
      await using subject = await create()
      const first = await subject.store.put(Buffer.from('same'))
      expect(await subject.store.put(Buffer.from('same'))).toEqual(first)
    })

    test('an open blob reads any range, returns 0 at the end, and never overruns the buffer', async () => {
      await using subject = await create()
      const { digest } = await subject.store.put(Buffer.from('0123456789'))
      await using blob = await subject.store.open(digest)
      expect(blob).toMatchObject({ digest, size: 10 })
      const buffer = Buffer.alloc(4, '.')
      expect(await blob?.read(buffer, 8, 4)).toBe(2)
      expect(buffer.toString()).toBe('89..')
      expect(await blob?.read(buffer, 2, 100)).toBe(4)
      expect(buffer.toString()).toBe('2345')
      expect(await blob?.read(buffer, 10, 4)).toBe(0)
      expect(await blob?.read(buffer, 99, 4)).toBe(0)
    })

    test('closing a blob twice is harmless, and reading a closed blob fails', async () => {
      await using subject = await create()
      const { digest } = await subject.store.put(Buffer.from('x'))
      const blob = await subject.store.open(digest)
      await blob?.[Symbol.asyncDispose]()
      await blob?.[Symbol.asyncDispose]()
      await expect(blob?.read(Buffer.alloc(1), 0, 1)).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
    })

    test('readers of a blob share a file ID, which changes when the blob is replaced', async () => {
      await using subject = await create()
      const { store } = subject
      const bytes = randomBytes(10)
      const { digest } = await store.put(bytes)
      await using first = await store.open(digest)
      await using second = await store.open(digest)
      await store.quarantine(digest)
      await store.put(bytes)
      await using replacement = await store.open(digest)
      expect(second?.fileId).toBe(first?.fileId)
      expect(replacement?.fileId).not.toBe(first?.fileId)
    })

    test('an open blob stays readable when it is deleted', async () => {
      await using subject = await create()
      const { digest } = await subject.store.put(Buffer.from('going'))
      await using blob = await subject.store.open(digest)
      await subject.store.delete(digest)
      expect(await subject.store.open(digest)).toBeUndefined()
      expect(blob && (await readToEnd(blob)).toString()).toBe('going')
    })

    test('a missing blob reads as undefined, and deleting or quarantining it succeeds', async () => {
      await using subject = await create()
      for (const digest of ['0'.repeat(64), '../../../etc/passwd', '', 'A'.repeat(64), `${'0'.repeat(63)}/`]) {
        expect(await subject.store.stat(digest)).toBeUndefined()
        expect(await subject.store.open(digest)).toBeUndefined()
        expect(await subject.store.read(digest)).toBeUndefined()
        expect(await subject.store.localFile(digest)).toBeUndefined()
        await subject.store.delete(digest)
        await subject.store.quarantine(digest)
      }
    })

    test('a quarantined blob counts as missing, and can be stored and quarantined again', async () => {
      await using subject = await create()
      const { digest } = await subject.store.put(Buffer.from('bad'))
      for (let round = 0; round < 2; round += 1) {
        await subject.store.quarantine(digest)
        expect(await subject.store.stat(digest)).toBeUndefined()
        expect(await listed(subject.store)).toEqual([])
        await subject.store.put(Buffer.from('bad'))
        expect(await subject.store.read(digest)).toEqual(Buffer.from('bad'))
      }
    })

    test("localFile returns the path of a file with the blob's content", async () => {
      await using subject = await create()
      const bytes = randomBytes(5000)
      const { digest } = await subject.store.put(bytes)
      await using file = await subject.store.localFile(digest)
      expect(file && (await readFile(file.path)).equals(bytes)).toBe(true)
    })

    test('lists every blob once', async () => {
      await using subject = await create()
      const put = await Promise.all(Array.from({ length: 40 }, (_, i) => subject.store.put(Buffer.from(`blob ${i}`))))
      const byDigest = (a: BlobStat, b: BlobStat): number => a.digest.localeCompare(b.digest)
      expect((await listed(subject.store)).sort(byDigest)).toEqual(put.sort(byDigest))
    })

    test('lists blobs by a digest prefix of any length', async () => {
      await using subject = await create()
      const put = await Promise.all(Array.from({ length: 40 }, (_, i) => subject.store.put(Buffer.from(`blob ${i}`))))
      const whole = put[0]?.digest ?? ''
      for (const length of [0, 1, 2, 3, 64]) {
        const prefix = whole.slice(0, length)
        const found = (await listed(subject.store, prefix)).map(({ digest }) => digest)
        const expected = put.map(({ digest }) => digest).filter((digest) => digest.startsWith(prefix))
        expect(found.sort()).toEqual(expected.sort())
      }
    })

    test('put and list report the same disk usage for a blob', async () => {
      await using subject = await create()
      const put = await subject.store.put(randomBytes(100_000))
      expect(put.diskBytes).toBeGreaterThanOrEqual(100_000)
      expect((await listed(subject.store))[0]).toEqual(put)
    })
  })
}
