import fc from 'fast-check'
import { expect, test } from 'vitest'
import { JsonDepthPruner } from '../../../../src/server/upstream/http/json-depth-pruner.ts'

function pruneInChunks(text: string, maxDepth: number, chunkBytes: number): unknown {
  const [outline, bytes, kept] = [new JsonDepthPruner(maxDepth), Buffer.from(text), [] as Buffer[]]
  for (let at = 0; at < bytes.length; at += chunkBytes) kept.push(outline.filter(bytes.subarray(at, at + chunkBytes)))
  return JSON.parse(Buffer.concat(kept).toString())
}

function prune(value: unknown, depth: number): unknown {
  if (typeof value !== 'object' || value === null) return value
  const entries =
    depth === 0 ? [] : Object.entries(value).map(([key, inner]) => [key, prune(inner, depth - 1)] as const)
  return Array.isArray(value) ? entries.map(([, inner]) => inner) : Object.fromEntries(entries)
}

test('pruning keeps exactly the top levels of any JSON, for any chunk size', () => {
  const property = fc.property(fc.json(), fc.nat(3), fc.integer({ min: 1, max: 20 }), (text, depth, chunkBytes) => {
    expect(pruneInChunks(text, depth, chunkBytes)).toEqual(prune(JSON.parse(text), depth))
  })
  fc.assert(property, { seed: 29, numRuns: 500 })
})

test.each(['x', '"', '\\', '\u0001', ']'])(
  'a long JSON string of %j is truncated without splitting an escape sequence',
  (character) => {
    const text = JSON.stringify([character.repeat(10_000), 'next'])
    expect(pruneInChunks(text, 1, 7)).toEqual([character.repeat(4_096), 'next'])
  },
)
