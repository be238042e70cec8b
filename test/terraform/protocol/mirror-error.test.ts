import fc from 'fast-check'
import { expect, test } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import { toErrorResponse } from '../../../src/server/http/responses/error-response.ts'
import { GIT_ERROR_PREFIX, parseMirrorErrorBody } from '../../../src/terraform/protocol/mirror-error.ts'

test('errors for git keep the prefix by which released sidecars and commands recognize them', () => {
  expect(GIT_ERROR_PREFIX).toBe('terramirror: ')
})

test("a mirror's error response is recognized in both formats, whatever its message", () => {
  fc.assert(
    fc.property(fc.string(), fc.boolean(), (text, printsText) => {
      const { body } = toErrorResponse(new MirrorError('UPSTREAM_TIMEOUT', text, {}), 'id', { printsText })
      const code = printsText ? undefined : 'UPSTREAM_TIMEOUT'
      expect(parseMirrorErrorBody(Buffer.from(body))).toEqual({ code, text })
    }),
  )
})

test("other bodies are not taken for a mirror's error", () => {
  const bodies = fc.oneof(
    fc.json().map((text) => Buffer.from(text)),
    fc.uint8Array().map((bytes) => Buffer.from(bytes)),
    fc.constant(Buffer.from('{"error":"Gateway Timeout","code":"504"}')),
  )
  fc.assert(fc.property(bodies, (body) => parseMirrorErrorBody(body) === undefined))
})
