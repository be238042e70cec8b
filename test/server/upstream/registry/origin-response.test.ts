import { describe, expect, it } from 'vitest'
import { parseRegistryJsonResponse } from '../../../../src/server/upstream/registry/origin-response.ts'
import { catchMirrorError, measureCpuMs, resultOrMirrorError } from '../../../terraform/protocol/parser-assertions.ts'

const url = new URL('https://registry.acme.example/v1/providers/acme/widget/versions?token=secret')

function parse(text: string) {
  return parseRegistryJsonResponse({
    url,
    status: 200,
    mediaType: 'application/json',
    terraformGet: undefined,
    body: Buffer.from(text),
  })
}

describe("parsing a registry's JSON response", () => {
  it.each([
    ['lists', '['.repeat(101) + ']'.repeat(101)],
    ['objects', '{"a":'.repeat(101) + 1 + '}'.repeat(101)],
    ['both, after other values', `{"ok": [1, {}, []], "x": ${'[{"y":'.repeat(60_000)}0${'}]'.repeat(60_000)}}`],
    ['never closed', '['.repeat(1_000_000)],
  ])('rejects JSON that nests deeper than 100 levels (%s)', (_, text) => {
    expect(catchMirrorError(() => parse(text))).toMatchObject({
      code: 'UPSTREAM_INVALID',
      message: expect.stringContaining('JSON that nests deeper than 100 levels (application/json)'),
      fields: { host: url.host, upstreamUrl: expect.not.stringContaining('secret') },
    })
  })

  it.each([
    ['a hundred levels', '['.repeat(100) + ']'.repeat(100)],
    ['many sibling values', `[${'[{}],'.repeat(1_000)}0]`],
    ['brackets in a string', JSON.stringify({ warnings: ['['.repeat(1_000), '{'.repeat(1_000)] })],
    ['brackets in a key', JSON.stringify({ [`${'['.repeat(1_000)}`]: 1 })],
    ['brackets behind a quote in a string', JSON.stringify([`"${'['.repeat(1_000)}`, `\\"${'{'.repeat(1_000)}`])],
    ['a string that ends in a backslash, and a list', JSON.stringify(['\\', ['\\\\'], '[[['])],
  ])('accepts JSON within the nesting limit: %s', (_, text) => {
    expect(parse(text)).toEqual(JSON.parse(text))
  })

  it('names no kind of item in its error, which is for providers and modules alike', () => {
    expect(() => parse('<html>')).toThrow('is not a valid registry response: expected JSON')
  })

  it('rejects JSON with more than a million values', () => {
    expect(() => parse(`[${'{},'.repeat(1_000_000)}0]`)).toThrow('JSON with more than 1000000 values')
  })

  it('detects excessive nesting despite closing brackets inside strings', () => {
    expect(catchMirrorError(() => parse('["]",'.repeat(101) + 0 + ']'.repeat(101)))).toMatchObject({
      message: expect.stringContaining('deeper than 100'),
    })
  })

  it.each([
    ['quotes that are escaped', '"\\"'.repeat(333_333)],
    ['one string of escapes without an end', `"${'\\"'.repeat(500_000)}`],
    ['strings without an end', `${'"\\" '.repeat(250_000)}"`],
    ['brackets in a string', JSON.stringify(['['.repeat(1_000_000)])],
    ['brackets in a string without an end', `"${'['.repeat(1_000_000)}`],
    ['many strings of brackets', JSON.stringify(Array.from({ length: 200_000 }, () => '[['))],
  ])('scans a megabyte of JSON with %s in under a second', (_, text) => {
    expect(measureCpuMs(() => resultOrMirrorError(() => parse(text)))).toBeLessThan(1_000)
  })
})
