import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { isMirrorError } from '../../../src/base/errors.ts'
import {
  formatModuleAddress,
  parseModuleAddress,
  parseModuleAddressText,
} from '../../../src/terraform/protocol/module-address.ts'
import { catchMirrorError, resultOrMirrorError } from './parser-assertions.ts'

const PARTS = { hostname: 'reg.test', namespace: 'acme', name: 'net', targetSystem: 'aws' }

describe('parseModuleAddress', () => {
  it('keeps the letter case of namespace and name, and lower-cases the host', () => {
    const address = parseModuleAddress({ ...PARTS, hostname: 'Reg.Test:443', namespace: 'Azure', name: 'Net_v2' })
    expect(formatModuleAddress(address)).toBe('reg.test/Azure/Net_v2/aws')
  })

  it.each([
    { namespace: '-a' },
    { namespace: 'a-' },
    { name: 'a.b' },
    { name: '' },
    { name: 'a'.repeat(65) },
    { targetSystem: 'AWS' },
    { targetSystem: 'a-b' },
  ])("rejects a module address outside Terraform's grammar: %j", (part) => {
    expect(catchMirrorError(() => parseModuleAddress({ ...PARTS, ...part })).code).toBe('INVALID_ADDRESS')
  })

  it.each([
    { namespace: '..' },
    { name: 'a/b' },
    { name: 'a\u0000' },
    { targetSystem: 'a\\b' },
    { namespace: 'a'.repeat(500) },
    { hostname: '127.0.0.1' },
  ])('rejects a malicious module address with HOSTILE_INPUT: %j', (part) => {
    expect(catchMirrorError(() => parseModuleAddress({ ...PARTS, ...part })).code).toBe('HOSTILE_INPUT')
  })

  it('parses a formatted module address back to itself, and throws only MirrorError', () => {
    const text = fc.oneof(
      fc.string(),
      fc.stringMatching(/^[a-z.]{1,9}\.test\/[A-Za-z_-]{1,5}\/[A-Za-z0-9]{1,5}\/[a-z0-9]{1,4}$/),
    )
    fc.assert(
      fc.property(text, (input) => {
        const address = resultOrMirrorError(() => parseModuleAddressText(input))
        if (!isMirrorError(address)) expect(parseModuleAddressText(formatModuleAddress(address))).toEqual(address)
      }),
    )
  })
})
