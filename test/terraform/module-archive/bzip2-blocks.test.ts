import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import bzip2 from '@openpgp/unbzip2-stream/lib/bzip2.js'
import fc from 'fast-check'
import { describe, expect, test, vi } from 'vitest'
import { decompressBzip2File } from '../../../src/terraform/module-archive/bzip2-blocks.ts'
import { hasPrograms } from '../../prerequisites.ts'

const compress = (input: Buffer) => execFileSync('bzip2', { input })

function decompress(file: Buffer): Generator<Buffer> {
  writeFileSync('file.bz2', file)
  return decompressBzip2File('file.bz2')
}

describe.runIf(hasPrograms('bzip2'))('decompressBzip2File', () => {
  test('a bzip2 block is never expanded in memory as a whole', () => {
    const file = compress(Buffer.alloc(20_000_000))
    const before = process.memoryUsage().arrayBuffers
    using chunks = decompress(file)
    expect(chunks.next().value.length).toBeLessThan(1_000_000)
    expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(15_000_000)
  })

  test('all streams of a file share their buffers, so that empty ones cost little', () => {
    using decode = vi.spyOn(bzip2, 'decompress')
    expect([...decompress(Buffer.concat(Array(10).fill(compress(Buffer.alloc(0)))))]).toEqual([])
    const writers = new Set(decode.mock.calls.map(([, write]) => write))
    const buffers = new Set(decode.mock.calls.map(([, , work]) => work))
    expect([decode.mock.calls.length, writers.size, buffers.size]).toEqual([10, 1, 1])
  })

  test('restores any mix of runs and other data, including a full block without runs', () => {
    const part = fc.tuple(fc.constantFrom<number>(1, 4, 5, 259, 65_536), fc.string({ maxLength: 2 }))
    const property = fc.property(fc.array(part), (parts) => {
      const plain = Buffer.concat(parts.map(([size, text]) => Buffer.alloc(size, text)))
      return Buffer.concat([...decompress(compress(plain))]).equals(plain)
    })
    fc.assert(property, { numRuns: 20, examples: [[[[1_000_000, 'ab']]]] })
  })
})
