import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { parseHostname } from '../../../src/terraform/protocol/hostname.ts'
import { matchConfiguredOrigin } from '../../../src/terraform/protocol/origin-key.ts'

function allows(patterns: string[], host: string): boolean {
  return matchConfiguredOrigin(patterns, parseHostname(host)) !== undefined
}

describe('the list of allowed origins', () => {
  it.each([
    ['matches the same host', 'registry.acme.example', 'registry.acme.example', true],
    ['matches in any letter case', 'registry.acme.example', 'Registry.ACME.example', true],
    ['matches with an explicit port 443', 'registry.acme.example', 'registry.acme.example:443', true],
    ['does not match on another port', 'registry.acme.example', 'registry.acme.example:8443', false],
    ['with a port matches that port', 'registry.acme.example:8443', 'registry.acme.example:8443', true],
    ['does not match its subdomains', 'acme.example', 'registry.acme.example', false],
    ['does not match a host with the same suffix', 'acme.example', 'evil-acme.example', false],
    ['with a wildcard matches a subdomain', '*.acme.example', 'registry.acme.example', true],
    ['with a wildcard matches a nested subdomain', '*.acme.example', 'a.b.acme.example', true],
    ['with a wildcard does not match the bare domain', '*.acme.example', 'acme.example', false],
    ['with a wildcard does not match a partial label', '*.acme.example', 'evilacme.example', false],
    ['with a wildcard does not match as a prefix', '*.acme.example', 'registry.acme.example.evil.example', false],
    ['with a wildcard matches only the default port', '*.acme.example', 'registry.acme.example:8443', false],
  ])('an allowed origin %s', (_, pattern, host, expected) => {
    expect(allows(['other.example', pattern], host)).toBe(expected)
  })

  it('an empty list of origins allows no host', () => {
    expect(allows([], 'registry.terraform.io')).toBe(false)
  })

  it('hosts named like Object.prototype properties are not allowed by accident', () => {
    for (const word of ['constructor', 'tostring', 'valueof']) expect(allows(['acme.example'], word)).toBe(false)
  })
})

it('a host is an allowed origin if and only if at least one pattern matches it', () => {
  const label = fc.constantFrom('a', 'b', 'acme')
  const name = fc.array(label, { minLength: 1, maxLength: 4 }).map((labels) => `${labels.join('.')}.example`)
  const pattern = fc.tuple(fc.constantFrom('', '*.'), name).map((parts) => parts.join(''))
  fc.assert(
    fc.property(fc.array(pattern, { maxLength: 5 }), name, (patterns, host) => {
      const fits = (each: string): boolean =>
        each.startsWith('*.') ? host !== each.slice(2) && `.${host}`.endsWith(each.slice(1)) : host === each
      expect(allows(patterns, host)).toBe(patterns.some(fits))
    }),
  )
})
