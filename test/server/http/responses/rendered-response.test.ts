import { gunzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { RenderedJsonResponse } from '../../../../src/server/http/responses/rendered-response.ts'

const compress = (value: string) => new RenderedJsonResponse({ value, outcome: 'hit' }, 'no-cache').compressed

test('a body is compressed once for all responses that have it, and for no other', () => {
  const [first, second] = ['a'.repeat(2_000), 'b'.repeat(2_000)]
  const compressed = compress(first)
  expect(JSON.parse(gunzipSync(compress(second) ?? '').toString())).toBe(second)
  expect(compress(first)).toBe(compressed)
})
