import fc from 'fast-check'
import { expect, test } from 'vitest'
import { redactModuleSource } from '../../../../src/server/mirror/modules/module-calls.ts'

test('unescaped credentials before a domain name are removed, unless they look like a path and a query', () => {
  const unit = fc.constantFrom('Z', '7', '/', '\\', '?', '=', '#', '@', ':', '%', '+', 'Z'.repeat(1_000))
  const source = fc.record({
    start: fc.constantFrom('https://', 'git::https://', 'git::ssh://', 's3::https://'),
    user: fc.constantFrom('', 'ci:', 'me@corp.example:Z'),
    secret: fc.string({ unit, minLength: 1 }).filter((secret) => !/\/.*\?/.test(secret)),
    query: fc.constantFrom('', '?ref=v1', '?token=Z@7'),
  })
  fc.assert(
    fc.property(source, ({ start, user, secret, query }) => {
      const shown = redactModuleSource(`${start}${user}${secret}@git.example/net.git${query}`)
      expect(shown).toBe(`${start}git.example/net.git`)
    }),
    { numRuns: 1_000 },
  )
})

test.each([
  ['https://nexus:8081/repo/@acme/net.zip', 'https://nexus:8081/repo/@acme/net.zip'],
  ['https://nexus:8081/vpc@1.0.0.zip//sub', 'https://nexus:8081/vpc@1.0.0.zip//sub'],
  ['https://ci:pw@files.example/vpc@6.0.zip', 'https://files.example/vpc@6.0.zip'],
  ['https://files:8443/net.zip?a.b=one@two', 'https://files:8443/net.zip'],
  ['https://minio:9000/net.zip?as=me@corp.example/x&signature=secret', 'https://minio:9000/net.zip'],
  ['https://files.example?as=me@corp.example/x&signature=secret', 'https://files.example/'],
  ['git::https://gitlab:8443/acme/net.git?ref=vpc@1.0', 'git::https://gitlab:8443/acme/net.git'],
  ['git::https://ci:pass/word@gitlab/acme/net.git', 'git::https://gitlab/acme/net.git'],
  ['git::ssh://git@git.example:2222/acme/net.git', 'git::ssh://git.example:2222/acme/net.git'],
  ['git@git.example:acme/net.git?ref=vpc@1.0', 'git@git.example:acme/net.git'],
  ['ci:pass/word@git.example/net.git', '…@git.example/net.git'],
])('the module source %s is shown as %s', (source, shown) => {
  expect(redactModuleSource(source)).toBe(shown)
})
