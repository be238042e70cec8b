import { readFileSync } from 'node:fs'
import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { type ErrorCode, type ErrorFieldsByCode, MirrorError } from '../../../../src/base/errors.ts'
import type { RequestCaller } from '../../../../src/server/access/caller-authenticator.ts'
import { mapsToHttp404, toErrorResponse } from '../../../../src/server/http/responses/error-response.ts'

const source = readFileSync(new URL('../../../../src/base/errors.ts', import.meta.url), 'utf8')
const union = source.slice(source.indexOf('interface ErrorFieldsByCode'), source.indexOf('export type ErrorCode'))
const CODES = [...union.matchAll(/^ {2}([A-Z_]+):/gm)].map(([, code]) => code as ErrorCode)

/** Creates an error with any code and arbitrary fields. */
function createError(code: ErrorCode, fields: object = {}): MirrorError {
  return new MirrorError(code, `a message of ${code}`, fields as ErrorFieldsByCode[ErrorCode])
}

describe('error codes', () => {
  it.each(CODES)('%s maps to an HTTP error status and a JSON body with message, code and request id', (code) => {
    const { status, headers, body } = toErrorResponse(createError(code), 'the-id')
    expect(status).toBeGreaterThanOrEqual(400)
    expect(status).toBeLessThan(600)
    expect(JSON.parse(body)).toEqual({ error: `a message of ${code}`, code, request_id: 'the-id' })
    expect(headers).toMatchObject({
      'Content-Type': 'application/json',
      'Content-Length': String(Buffer.byteLength(body)),
      'Cache-Control': 'no-store',
    })
  })

  it('the test finds more than 25 error codes in errors.ts', () => {
    expect(CODES.length).toBeGreaterThan(25)
  })

  it('only "not found" errors map to 404, never outages or rejections', () => {
    const absent = CODES.filter((code) => toErrorResponse(createError(code), '').status === 404)
    expect(absent.sort()).toEqual([
      'INVALID_ADDRESS',
      // Only in the admin API.
      'ITEM_NOT_FOUND',
      'MODULE_NOT_FOUND',
      'NOT_CACHED',
      'NO_MODULE_SERVICE',
      'NO_PROVIDER_SERVICE',
      'ORIGIN_NOT_ALLOWED',
      'PLATFORM_NOT_FOUND',
      'PROVIDER_NOT_FOUND',
      'ROUTE_NOT_FOUND',
      'SIGNATURE_NOT_FOUND',
      'VERSION_NOT_FOUND',
    ])
    for (const code of CODES) expect(mapsToHttp404(createError(code))).toBe(absent.includes(code))
    expect(mapsToHttp404(new Error('a bug'))).toBe(false)
  })
})

describe('the fields of an error response', () => {
  it('the error body has upstream_url and upstream_status', () => {
    const fields = { host: 'h', upstreamUrl: 'https://registry.example.test/x', upstreamStatus: 403, detail: 'no' }
    expect(JSON.parse(toErrorResponse(createError('UPSTREAM_STATUS', fields), 'the-id').body)).toEqual({
      error: 'a message of UPSTREAM_STATUS',
      code: 'UPSTREAM_STATUS',
      upstream_url: 'https://registry.example.test/x',
      upstream_status: 403,
      request_id: 'the-id',
    })
  })

  it('the error body includes hint and base_url, but no internal fields', () => {
    const hint = toErrorResponse(createError('INVALID_ADDRESS', { input: 'i', reason: 'r', hint: 'do this' }), '')
    expect(JSON.parse(hint.body)).toMatchObject({ hint: 'do this' })
    const route = toErrorResponse(createError('ROUTE_NOT_FOUND', { baseUrl: 'https://m.example/providers/' }), '')
    expect(JSON.parse(route.body)).toMatchObject({ base_url: 'https://m.example/providers/' })
    expect(Object.keys(JSON.parse(hint.body)).sort()).toEqual(['code', 'error', 'hint', 'request_id'])
  })

  it('an empty upstream URL is omitted from the error body', () => {
    expect(toErrorResponse(createError('UPSTREAM_INVALID', { upstreamUrl: '' }), '').body).not.toContain('upstream_url')
  })
})

describe('unexpected errors', () => {
  it('an unexpected error becomes a generic 500 that does not reveal its message', () => {
    fc.assert(
      fc.property(fc.string({ minLength: 12, unit: 'grapheme-ascii' }), (secret) => {
        for (const bug of [new Error(secret), Object.assign(new TypeError(secret), { headers: secret }), secret]) {
          const { status, body } = toErrorResponse(bug, 'the-id')
          expect(status).toBe(500)
          expect(Object.keys(JSON.parse(body))).toEqual(['error', 'code', 'request_id'])
          expect(body).toBe(toErrorResponse(undefined, 'the-id').body)
        }
      }),
    )
    expect(JSON.parse(toErrorResponse(new Error('x'), 'the-id').body)).toMatchObject({
      code: 'UNEXPECTED',
      request_id: 'the-id',
    })
  })

  it('an error that only looks like a MirrorError becomes a 500', () => {
    const impostor = Object.assign(new Error('secret'), { code: 'PROVIDER_NOT_FOUND', fields: {} })
    expect(toErrorResponse(impostor, '').status).toBe(500)
  })
})

describe('the headers of an error response', () => {
  it('Retry-After is always between one and three seconds', () => {
    fc.assert(
      fc.property(fc.double({ noNaN: true }), (retryAfterMs) => {
        const limited = createError('UPSTREAM_RATE_LIMITED', {
          host: 'h',
          upstreamUrl: 'u',
          upstreamStatus: 429,
          retryAfterMs,
        })
        const { status, headers } = toErrorResponse(limited, '')
        expect(status).toBe(503)
        expect(headers['Retry-After']).toMatch(/^[123]$/)
      }),
    )
    expect(toErrorResponse(createError('SHUTTING_DOWN'), '').headers['Retry-After']).toBe('1')
  })

  it('only a 503 has Retry-After, only a 405 has Allow, and only a 404 has Terramirror-Cache: negative', () => {
    for (const code of CODES) {
      const { status, headers } = toErrorResponse(createError(code), '')
      expect('Retry-After' in headers).toBe(status === 503)
      expect(headers.Allow).toBe(status === 405 ? 'GET, HEAD' : undefined)
      expect(headers['Terramirror-Cache']).toBe(status === 404 ? 'negative' : undefined)
    }
  })
})

it.each([
  [true, 'no space left'],
  [false, '3 MB are pinned'],
])('a STORAGE_FULL response reveals cache totals only to callers without a policy (policy: %s)', (isEnforced, text) => {
  const caller = { view: { filter: { isEnforced } } } as RequestCaller
  const full = new MirrorError('STORAGE_FULL', '3 MB are pinned', { operation: 'reserve' })
  const { status, reasonPhrase, body } = toErrorResponse(full, '', { caller })
  expect([status, reasonPhrase, body]).toEqual([507, expect.stringContaining(text), expect.stringContaining(text)])
})
