import fc from 'fast-check'
import { expect, test } from 'vitest'
import { redactModuleSource } from '../../../../src/server/mirror/modules/module-calls.ts'

test('a redacted module source has no part of a password, even if that is not escaped', () => {
  const password = fc.string({ unit: fc.constantFrom('Z', '7', '/', '?', '#', '@', ':', '%', '+'), minLength: 1 })
  const start = fc.constantFrom('https://', 'git::https://', 'git::ssh://', 's3::https://')
  fc.assert(
    fc.property(start, password, fc.constantFrom('', '?ref=v1', '?token=Z@7'), (start, password, query) => {
      expect(redactModuleSource(`${start}ci:${password}@git.example/net.git${query}`)).toBe(
        `${start}git.example/net.git`,
      )
    }),
    { numRuns: 1_000 },
  )
})

test.each([
  ['https://files.example:8443/@acme/net.zip', 'https://files.example:8443/@acme/net.zip'],
  ['git::https://gitlab:8443/acme/net.git?ref=vpc@1.0', 'git::https://gitlab:8443/acme/net.git'],
  ['git::ssh://git@git.example:2222/acme/net.git', 'git::ssh://git.example:2222/acme/net.git'],
  ['git@git.example:acme/net.git?ref=vpc@1.0', 'git@git.example:acme/net.git'],
  ['ci:pass/word@git.example/net.git', '…@git.example/net.git'],
])('the module source %s is shown as %s', (source, shown) => {
  expect(redactModuleSource(source)).toBe(shown)
})
