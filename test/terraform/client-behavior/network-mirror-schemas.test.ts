import { describe, expect, it } from 'vitest'
import type { TestMirrorResponse } from '../../fixtures/mirror-fixture.ts'
import { parseStrictJsonResponse, strictIndexJsonSchema, strictVersionJsonSchema } from './network-mirror-schemas.ts'

const ZH = `zh:${'3fede5bab6917f14'.repeat(4)}`
const H1 = 'h1:nycQfQFz1IaRI3NxUbFf3cVwlSJbJyQVTnA2etP7E9I='
const url = '1.0.0/linux_amd64/terraform-provider-widget_1.0.0_linux_amd64.zip'

function entry(changes: Record<string, unknown>): unknown {
  return { archives: { linux_amd64: { url, hashes: [ZH], ...changes } } }
}

function response(body: Buffer | string, headers: Record<string, string> = {}, status = 200): TestMirrorResponse {
  const bytes = Buffer.from(body)
  const whole = { 'content-type': 'application/json', 'content-length': String(bytes.length), ...headers }
  return { status, headers: whole, body: bytes, json: () => JSON.parse(bytes.toString()) }
}

describe('the strict test schema for index.json', () => {
  it.each([{}, { '1.0.0': {}, '1.0.0+b.1': {}, '1.0.0-rc.1': {}, '0.0.1-0a.-': {} }])(
    'accepts an index.json with the versions %j',
    (versions) => {
      expect(strictIndexJsonSchema.safeParse({ versions }).success).toBe(true)
    },
  )

  it.each([
    null,
    ['1.0.0'],
    { 'v1.0.0': {} },
    { latest: {} },
    { '': {} },
    { '1.0': {} },
    { '01.2.3': {} },
    { '1.0.0 ': {} },
    { '1.0.0-': {} },
    { '1.0.0': null },
    { '1.0.0': 'x' },
    { '1.0.0': [] },
    { '1.0.0': { protocols: [] } },
  ])('rejects an index.json with the versions %j', (versions) => {
    expect(strictIndexJsonSchema.safeParse({ versions }).success).toBe(false)
  })

  it('rejects an index.json with unknown keys or without versions', () => {
    for (const document of [{}, { versions: {}, id: 'x' }, { Versions: {} }, [], null]) {
      expect(strictIndexJsonSchema.safeParse(document).success).toBe(false)
    }
  })
})

describe('the strict test schema for VERSION.json', () => {
  it.each([{ archives: {} }, entry({}), entry({ hashes: [ZH, H1] }), entry({ url: '1.0.0%2Bb/b%C3%BCcher.zip' })])(
    'accepts the VERSION.json %j',
    (document) => {
      expect(strictVersionJsonSchema.safeParse(document).success).toBe(true)
    },
  )

  const lists = [null, undefined, [], [H1], [H1, ZH], [ZH, ZH], [ZH, H1, H1], [ZH, `zh:${'0'.repeat(64)}`]]
  const hashes = ['sha512:abcd', 'abcd', 'h1:', 'h1:AAAA', H1.replace('I=', 'J='), ZH.toUpperCase(), `${ZH}0`, null]
  it.each([...lists, ...hashes.map((hash) => [ZH, hash]), ...hashes.map((hash) => [hash])])(
    'rejects a VERSION.json with the hashes %j',
    (list) => {
      expect(strictVersionJsonSchema.safeParse(entry({ hashes: list })).success).toBe(false)
    },
  )

  it.each([
    '',
    'https://mirror.example/x.zip',
    '//mirror.example/x.zip',
    '/x.zip',
    '../x.zip',
    './x.zip',
    'a/../x.zip',
    'x.zip?token=1',
    'x.zip#a',
    'a//x.zip',
    '1.0.0+b/x.zip',
    'a b.zip',
    'bücher.zip',
    'a%2fb.zip',
    'a%2Fb.zip',
    'a%41.zip',
    '%ff.zip',
    '%.zip',
    'x:y.zip',
    null,
    undefined,
  ])('rejects a VERSION.json with the archive URL %j', (each) => {
    expect(strictVersionJsonSchema.safeParse(entry({ url: each })).success).toBe(false)
  })

  it.each([
    { archives: null },
    { archives: [] },
    {},
    { archives: { linux_amd64: null } },
    { archives: { Linux_amd64: { url, hashes: [ZH] } } },
    { archives: { linux: { url, hashes: [ZH] } } },
    { archives: { linux_amd64_v1: { url, hashes: [ZH] } } },
    { archives: {}, signed: true },
    entry({ filename: 'x' }),
  ])('rejects the VERSION.json %j', (document) => {
    expect(strictVersionJsonSchema.safeParse(document).success).toBe(false)
  })
})

describe('parseStrictJsonResponse', () => {
  it('returns the parsed body of a valid response', () => {
    expect(parseStrictJsonResponse(response('{"versions":{"1.0.0":{}}}'), strictIndexJsonSchema)).toEqual({
      versions: { '1.0.0': {} },
    })
  })

  it.each([
    ['a status other than 200', response('{"versions":{}}', {}, 206)],
    ['another media type', response('{"versions":{}}', { 'content-type': 'text/plain' })],
    ['a charset parameter', response('{"versions":{}}', { 'content-type': 'application/json; charset=utf-8' })],
    ['a wrong length', response('{"versions":{}}', { 'content-length': '16' })],
    ['a content encoding', response('{"versions":{}}', { 'content-encoding': 'gzip' })],
    ['a byte order mark', response('\ufeff{"versions":{}}')],
    ['broken UTF-8', response(Buffer.from([0x22, 0xff, 0x22]))],
    ['an empty body', response('')],
    ['trailing data', response('{"versions":{}}{}')],
    ['a duplicate key', response('{"versions":{"1.0.0":{},"1.0.0":{}}}')],
    ['a body of the wrong schema', response('{"archives":{}}')],
  ])('rejects a metadata response with %s', (_what, each) => {
    expect(() => parseStrictJsonResponse(each, strictIndexJsonSchema)).toThrow()
  })
})
