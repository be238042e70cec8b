import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import type { OidcIdentityConfig } from '../../../src/config/auth-schema.ts'
import { matchClaims } from '../../../src/server/access/claims.ts'
import { renderLogMessageAsHtml } from '../../../src/server/ui/console/message.ts'

const SERVER = join(import.meta.dirname, '../../../src/server')
const THE_OPERATOR = /\b(?:ask|give|tell|have|contact) (?:its|the|the mirror\S+) operator\b/i

const render = (message: string) =>
  String(renderLogMessageAsHtml(message))
    .replaceAll(/<[^>]*>/g, '')
    .replaceAll('&quot;', '"')

// The history of a release has only these words, so they must stay recognized.
test.each([
  ['the token has expired; ask the operator of this mirror for a new one', 'The token has expired.'],
  [
    'it does not accept your account; ask its operator about ann and this request id',
    'It does not accept your account.',
  ],
  ["it has 1.0.0. Ask the mirror's operator to import it. The mirror has a/b.", 'It has 1.0.0. The mirror has a/b.'],
  ["it failed: set hosts.a.test. Try again later, or ask the mirror's operator.", 'It failed: set hosts.a.test.'],
  ['it is not allowed for you; check its name, or give the operator the request id', 'It is not allowed for you.'],
  ['it is not served; its operator can add it', 'It is not served; its operator can add it.'],
])('the console keeps the facts of "%s", without a referral to the operator', (message, expected) => {
  expect(render(message)).toBe(expected)
})

test.each([
  'ci requires aud to match "https://mirror.example.test:8443/", but the claim is "https://mirror.example.test:8443"',
  'ci requires iss to match "https://ci.example.test/a/b", but the claim is "https://ci.example.test/a/b/"',
  'ci requires team to match "a `b`", but the claim is "at 2026-01-05T09:41:07Z; ask the operator"',
  'ci, for the audience https://mirror.example.test/terraform: it is not valid yet',
  'Subject https://ci.example.test/jobs/17: no identity has the unverified issuer "https://ci.example.test/oidc"',
  `It has SHA-256 ${'a'.repeat(30)}0${'a'.repeat(33)}, but ${'a'.repeat(64)} is published`,
  'oncall has the role read',
  'release was denied',
])('the console shows every name and compared value exactly: %s', (message) => {
  expect(render(message)).toBe(`${message}.`)
})

test('a long claim that did not match is shown in full, or marked as truncated', () => {
  const identity = { name: 'ci', issuer: 'i', audience: 'a', claims: { team: 'pay' } } as unknown as OidcIdentityConfig
  const explain = (team: string) => render(matchClaims(identity, { iss: 'i', aud: 'a', team }).mismatch ?? '')
  expect(explain('x'.repeat(200))).toContain(`"${'x'.repeat(200)}"`)
  expect(explain('x'.repeat(2_000))).toContain('x... (truncated)')
})

test('no message in the source makes the console refer the operator to the operator', () => {
  const lines = globSync('**/*.ts', { cwd: SERVER, exclude: ['ui'] })
    .flatMap((path) => readFileSync(join(SERVER, path), 'utf8').split('\n'))
    .filter((line) => THE_OPERATOR.test(line) && !/^\s*(?:\/?\*|\/\/)/.test(line))
  const messages = lines.flatMap((line) => /(['"`])(.*)\1/.exec(line)?.[2] ?? [])
  expect(messages.length).toBeGreaterThan(5)
  expect(messages.map((text) => render(`it failed. ${text}`)).filter((text) => THE_OPERATOR.test(text))).toEqual([])
})
