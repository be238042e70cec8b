import { expect, it } from 'vitest'
import { parseRepositoryAddress } from '../../../src/terraform/protocol/repository-address.ts'
import { matchesRepositoryPatterns } from '../../../src/terraform/protocol/repository-patterns.ts'

it.each([
  ['acme/net', 'acme/net', true],
  ['acme/net', 'acme/net2', false],
  ['acme/*', 'acme/net', true],
  ['acme/*', 'acme/group/net', false],
  ['acme/*', 'acme-evil/net', false],
  ['acme/terraform-*', 'acme/terraform-net', true],
  ['acme/terraform-*', 'acme/net', false],
  ['platform/**', 'platform/group/net', true],
  ['platform/**', 'platforms/net', false],
  ['**', 'any/thing', true],
  ['acme/Cloud Platform/**', 'acme/Cloud%20Platform/_git/net', true],
  ['acme/Cloud%20Platform/**', 'acme/cloud platform/_git/net', true],
  ['acme/übung/**', 'acme/%C3%9Cbung/_git/net', true],
  ['acme/a.b', 'acme/axb', false],
])('matching the pattern %s against the repository %s gives %s', (pattern, path, expected) => {
  expect(matchesRepositoryPatterns([pattern], parseRepositoryAddress('git.acme.example', path))).toBe(expected)
})

it('repository patterns ignore case, unless the host is case-sensitive', () => {
  const address = parseRepositoryAddress('git.acme.example', 'acme/net')
  expect(matchesRepositoryPatterns(['Acme/Net'], address)).toBe(true)
  expect(matchesRepositoryPatterns(['Acme/Net'], address, { caseSensitive: true })).toBe(false)
})
