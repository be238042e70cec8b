import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { isMirrorError } from '../../../src/base/errors.ts'
import {
  formatProviderAddress,
  parseProviderAddress,
  parseProviderAddressText,
} from '../../../src/terraform/protocol/provider-address.ts'
import { catchMirrorError, measureCpuMs, resultOrMirrorError } from './parser-assertions.ts'

const HOST = 'registry.terraform.io'

function parseType(type: string): string {
  return parseProviderAddress({ hostname: HOST, namespace: 'acme', type }).type
}

describe('parseProviderAddress', () => {
  it.each([
    ['google-beta', 'google-beta'],
    ['null', 'null'],
    ['a1', 'a1'],
    ['foo-rc1', 'foo-rc1'],
    ['x_y', 'x_y'],
    ['FOO', 'foo'],
    ['abc-123', 'abc-123'],
    ['Испытание', 'испытание'],
    ['münchen', 'münchen'],
    ['mu\u0308nchen', 'münchen'],
    ['1password', '1password'],
    ['__proto', undefined],
    ['a'.repeat(128), 'a'.repeat(128)],
    ['日'.repeat(128), '日'.repeat(128)],
  ])('validates and normalizes the provider type or namespace %s as clients do', (text, expected) => {
    if (expected === undefined) return expect(catchMirrorError(() => parseType(text)).code).toBe('INVALID_ADDRESS')
    expect(parseType(text)).toBe(expected)
    expect(parseProviderAddress({ hostname: HOST, namespace: text, type: 'x' }).namespace).toBe(expected)
  })

  it('converts a provider address to lower case', () => {
    const address = parseProviderAddress({ hostname: 'Reg.Example.Test', namespace: 'Acme', type: 'Widget' })
    expect(formatProviderAddress(address)).toBe('reg.example.test/acme/widget')
  })

  it('gives the same address for a punycode host and its Unicode form', () => {
    const parse = (hostname: string) => parseProviderAddress({ hostname, namespace: 'acme', type: 'widget' })
    expect(parse('bücher.example')).toEqual(parse('xn--bcher-kva.example'))
  })

  it.each([
    '',
    '-a',
    'a-',
    'a--b',
    'xn--80akhbyknj4f',
    'a.b',
    'a b',
    'a+b',
    '%2e%2e',
    'ﬀ',
    'a１',
    'a\u00adb',
    'a\u200db',
    '☃',
    '?',
    '~',
    '\u0301a',
    '-',
  ])('rejects the provider type %j with INVALID_ADDRESS', (text) => {
    expect(catchMirrorError(() => parseType(text)).code).toBe('INVALID_ADDRESS')
  })

  it.each([
    '.',
    '..',
    '../x',
    'a/b',
    'a\\b',
    'a\u0000',
    'a\nb',
    'a\u007f',
    'a\u0085',
    'a'.repeat(129),
    '日'.repeat(129),
    'a'.repeat(5000),
  ])('rejects path traversal, control characters and overlong names with HOSTILE_INPUT: %j', (text) => {
    expect(catchMirrorError(() => parseType(text)).code).toBe('HOSTILE_INPUT')
    const namespaced = () => parseProviderAddress({ hostname: HOST, namespace: text, type: 'x' })
    expect(catchMirrorError(namespaced).code).toBe('HOSTILE_INPUT')
  })

  it('rejects an IP address as the host with HOSTILE_INPUT', () => {
    const parse = () => parseProviderAddress({ hostname: '127.0.0.1', namespace: 'acme', type: 'widget' })
    expect(catchMirrorError(parse).code).toBe('HOSTILE_INPUT')
  })

  it('tells users of a legacy address to run state replace-provider', () => {
    const error = catchMirrorError(() => parseProviderAddress({ hostname: HOST, namespace: '-', type: 'aws' }))
    expect(error.code).toBe('INVALID_ADDRESS')
    expect(error.fields).toMatchObject({ input: 'registry.terraform.io/-/aws' })
    expect(error.is('INVALID_ADDRESS') && error.fields.hint).toContain(
      'terraform state replace-provider registry.terraform.io/-/aws registry.terraform.io/',
    )
    expect(error.message).toContain('registry.terraform.io/-/aws')
  })
})

describe('parseProviderAddressText', () => {
  it.each(['', 'aws', 'hashicorp/aws', 'registry.terraform.io/hashicorp/aws/5.0.0', 'a/b/c/'])(
    'rejects %j, which is not HOST/NAMESPACE/TYPE',
    (text) => {
      expect(catchMirrorError(() => parseProviderAddressText(text)).code).toBe('INVALID_ADDRESS')
    },
  )

  it('is the inverse of formatProviderAddress, and throws only MirrorError', () => {
    const character = fc.oneof(
      fc.constantFrom(...'aZ09-_./'),
      fc.constantFrom('ü', 'u\u0308', 'İ', 'ẞ', 'Σ', '日', '\u0308', 'ŉ', '\u1fb3', '\u1f88'),
      fc.string({ unit: 'binary', minLength: 1, maxLength: 1 }),
    )
    const part = fc.oneof(
      fc.stringMatching(/^[a-zA-Z0-9]([_-]?[a-zA-Z0-9]){0,31}$/),
      fc.string({ unit: character, maxLength: 8 }),
    )
    const host = fc.oneof(fc.domain(), fc.constant('localhost:8443'))
    fc.assert(
      fc.property(host, part, part, (hostname, namespace, type) => {
        const address = resultOrMirrorError(() => parseProviderAddress({ hostname, namespace, type }))
        if (isMirrorError(address)) return address.is('HOSTILE_INPUT', 'INVALID_ADDRESS')
        expect(parseProviderAddressText(formatProviderAddress(address))).toEqual(address)
        return true
      }),
      { numRuns: 2000 },
    )
  })

  it('rejects a provider address of a megabyte within 2 s of CPU time', () => {
    for (const text of [
      '/'.repeat(1e6),
      `a/${'b'.repeat(1e6)}/c`,
      `a/b/${'-'.repeat(1e6)}`,
      `${'a'.repeat(1e6)}/b/c`,
    ]) {
      expect(measureCpuMs(() => catchMirrorError(() => parseProviderAddressText(text)))).toBeLessThan(2000)
    }
  })
})
