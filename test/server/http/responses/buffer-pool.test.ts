import { expect, test } from 'vitest'
import { BufferPool } from '../../../../src/server/http/responses/buffer-pool.ts'

test('an exhausted buffer pool serves callers in FIFO order, even if one acquires again immediately', async () => {
  const pool = new BufferPool({ buffers: 1, bufferBytes: 8 })
  const buffers = new Set<Buffer>()
  let turns = ''
  const useTwice = async (name: string): Promise<void> => {
    for (let round = 0; round < 2; round++) {
      const buffer = await pool.acquire()
      buffers.add(buffer)
      turns += name
      pool.release(buffer)
    }
  }
  await Promise.all(['a', 'b', 'c'].map(useTwice))
  expect(turns).toBe('abcabc')
  expect(buffers.size).toBe(1)
})
