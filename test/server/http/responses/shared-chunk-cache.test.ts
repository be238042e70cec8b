import { setImmediate } from 'node:timers/promises'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { BufferPool } from '../../../../src/server/http/responses/buffer-pool.ts'
import { SharedChunkCache } from '../../../../src/server/http/responses/shared-chunk-cache.ts'

/** Three buffers. The content of a chunk is its key; the key `bad` cannot be read. */
function create() {
  const chunks = new SharedChunkCache(new BufferPool({ buffers: 3, bufferBytes: 16 }), { maxReserved: 2 })
  const reads: unknown[] = []
  const get = (key: string | undefined) =>
    chunks.get(key, async (buffer) => {
      reads.push(key)
      const length = buffer.write(String(key))
      await setImmediate()
      if (key === 'bad') throw new Error('the disk')
      return length
    })
  return { get, reads }
}

test('a cached chunk is read again only after its buffer was reused for another chunk', async () => {
  const { get, reads } = create()
  for (const key of 'abcadab') (await get(key))[Symbol.dispose]()
  expect(reads.join('')).toBe('abcdb')
})

test('a failed chunk read rejects all its waiters, and is not cached', async () => {
  const { get, reads } = create()
  const failed = { status: 'rejected' }
  expect(await Promise.allSettled([get('bad'), get('bad')])).toMatchObject([failed, failed])
  await expect(get('bad')).rejects.toThrow('the disk')
  expect(reads).toHaveLength(2)
})

test('several users of one chunk count only once toward the reservation limit', async () => {
  const [a, b, c, again] = await Promise.all([...'abca'].map(create().get))
  expect([a, b, c, again].map((chunk) => chunk?.reserve())).toEqual([true, true, false, true])
  b?.[Symbol.dispose]()
  expect(c?.reserve()).toBe(true)
})

test('random chunk use never deadlocks, overwrites a chunk in use or leaks a buffer', async () => {
  const use = fc.record({ key: fc.constantFrom(...'abcde', 'bad', undefined), turns: fc.nat(3) })
  const property = fc.asyncProperty(fc.array(fc.array(use)), async (downloads) => {
    const { get } = create()
    const running = downloads.map(async (uses) => {
      for (const { key, turns } of uses) {
        using chunk = await get(key).catch(() => undefined)
        for (let turn = 0; turn < turns; turn++) await setImmediate()
        expect(chunk?.bytes.toString() ?? 'bad').toBe(String(key))
        chunk?.[Symbol.dispose]()
      }
    })
    await Promise.all(running)
    await Promise.all([...'xyz'].map(get))
  })
  await fc.assert(property, { seed: 1, numRuns: 300 })
})
