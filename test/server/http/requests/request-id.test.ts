import { expect, test } from 'vitest'
import { nextRequestId } from '../../../../src/server/http/requests/request-id.ts'

test('request ids look like UUIDs, and stay unique when their counter wraps around', () => {
  const ids = Array.from({ length: 1_000 }, nextRequestId)
  expect(new Set(ids).size).toBe(ids.length)
  for (const id of ids) expect(id).toMatch(/^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/)
})
