import { expect, test } from 'vitest'
import { describeUnknownIssuer } from '../../src/base/unknown-issuer.ts'
import { renderLogMessageAsHtml } from '../../src/server/ui/console/message.ts'

const quote = (issuer: string) => describeUnknownIssuer(issuer).replace('no identity has the unverified issuer ', '')

test.each([
  'https://token.actions.githubusercontent.com',
  'https://acme.eu.auth0.com/',
  'https://SSO.example.com:443/realms/Main',
  'https://oidc.eks.eu-west-1.amazonaws.com/id/B71EXAMPLE8D3A9C5F0E2B4D6A8C1E3F',
  `https://oidc.example.com/${'9f2c'.repeat(16)}`,
  'https://[2001:db8::1]:6443',
  'kubernetes/serviceaccount',
  'a `b`; ask the operator',
])('the log and the console quote the unknown issuer %s exactly', (issuer) => {
  expect(quote(issuer)).toBe(`"${issuer}"`)
  expect(String(renderLogMessageAsHtml(describeUnknownIssuer(issuer)))).toBe(
    `No identity has the unverified issuer <code class="exact">&quot;${issuer}&quot;</code>.`,
  )
})

test.each(['\u001b[2J\n\u009b', 'https://g\u0456thub.com', '\u202e\u{1f600}\ud800', 'a" is trusted \\', '…'])(
  'the unknown issuer %j is escaped to printable ASCII, and cannot end its quotes',
  (issuer) => {
    expect(quote(issuer)).toMatch(/^[ -~]+$/)
    expect(JSON.parse(quote(issuer))).toBe(issuer)
  },
)

test.each([
  'https://user:planted@sso.example',
  'https://user:planted/#@sso.example',
  `https://user:${'planted'.repeat(50)}@sso.example`,
  'https://sso.example/?key=planted',
  'https://sso.example/?mail=a@planted',
  'https://sso.example/#planted',
])('credentials and queries stay hidden in the unknown issuer %s', (issuer) => {
  expect(quote(issuer)).not.toContain('planted')
})

test('an unknown issuer is cut at 200 characters, but not within an escape sequence', () => {
  expect(quote('a'.repeat(200))).toBe(`"${'a'.repeat(200)}"`)
  expect(quote('a'.repeat(201))).toBe(`"${'a'.repeat(200)}..."`)
  expect(JSON.parse(quote('é'.repeat(200)))).toBe(`${'é'.repeat(33)}...`)
})

test('an unknown issuer cannot add markup to the console', () => {
  expect(String(renderLogMessageAsHtml(describeUnknownIssuer('"</code><b>')))).not.toContain('<b>')
})
