import fc from 'fast-check'
import { expect, test } from 'vitest'
import { loadConfig } from '../../src/config/load.ts'
import { applyReloadableSettings } from '../../src/config/reloadable.ts'
import { matchesAddressPattern, parseAddressPattern } from '../../src/terraform/protocol/address-pattern.ts'
import { TempSourceDirectory } from '../fixtures/temp-source-directory.ts'

const sha256 = 'a'.repeat(64)
const GITHUB = 'https://token.actions.githubusercontent.com'
const GOOGLE = 'https://accounts.google.com'
const HCP = 'https://app.terraform.io'
const ENV0 = 'https://login.app.env0.com/'
const PULUMI = 'https://api.pulumi.com/oidc/v2'
const UUID = '0184990a-4782-42b5-afc1-16715b10b8ff'
const PLAIN = { host: '0.0.0.0', tls: 'off' }
const identity = (issuer: string, claims: object | null) => ({
  auth: { identities: [{ name: 'ci', issuer, audience: 'a', claims }] },
})
const atGoogle = (claims: object) => ({
  auth: { ...identity(GOOGLE, claims).auth, login: { identity: 'ci', clientId: 'a', publicClientSecret: 'b' } },
})

async function load(settings: object, warnings: string[] = []) {
  await using directory = await TempSourceDirectory.create()
  await directory.write({ 'config.yaml': JSON.stringify(settings) })
  return await loadConfig({ set: [], cwd: directory.path, env: {}, onWarning: (text) => warnings.push(text) })
}

test.each([
  [{ auth: { anonymous: 'open' } }, /auth.anonymous: expected the name of a policy/],
  [
    { auth: { tokens: { a: { sha256, policy: 'constructor' } } } },
    /auth.tokens.a.policy: expected the name of a policy/,
  ],
  [{ auth: { tokens: { a: { sha256 }, b: { sha256, revoked: true } } } }, /auth.tokens.b: the same token as a/],
  [{ auth: { tokens: { ci: { sha256 } }, ...identity('https://a.example', {}).auth } }, /has this name/],
  [{ auth: { linkKey: 'short' } }, /auth.linkKey.*at least 32/],
  [{ auth: {}, listen: PLAIN }, /auth: .*unencrypted/],
  [{ listen: { trustedProxies: ['10.0.0.0/33'] } }, /trustedProxies\[0\]: expected an IP address/],
  [identity('http://a.example', {}), /issuer: expected the https URL/],
  [identity(GITHUB, { ref: 'refs/heads/main' }), /claims: anyone can get a token/],
  [identity(GITHUB, { repository: 'acme*/x' }), /anyone/],
  [identity(GITHUB, { repository_owner_id: '*' }), /anyone/],
  [identity(GITHUB, { sub: 'repo:**' }), /anyone/],
  // Any repository can call a public reusable workflow.
  [identity(GITHUB, { job_workflow_ref: 'acme/**' }), /anyone/],
  [identity('https://gitlab.com', { namespace_path: 'acme**' }), /anyone/],
  [identity('https://gitlab.com', { groups_direct: 'acme*' }), /anyone/],
  [atGoogle({}), /anyone.*hd/],
  [atGoogle({ email: '*@acme.example' }), /anyone/],
  [{ policy: null }, /policy: this setting has no value/],
  [{ policies: { a: { providers: null } } }, /policies.a.providers: this setting has no value/],
  [identity('https://a.example', null), /claims: this setting has no value/],
  [{ policy: { git: { exclude: ['acme/**'] } } }, /with their host/],
  [{ policy: { providers: { include: [] } } }, /all or none/],
  [{ policy: { providers: { exclude: ['acme/net/aws'] } } }, /exclude\[0\]: expected providers such as/],
  [{ policy: { modules: { exclude: ['registry.acme.example/acme/*'] } } }, /expected modules such as/],
  [{ policy: { git: { exclude: ['acme/secrets'] } } }, /with their host/],
  [{ policy: { versions: { 'a/b': 'latest' } } }, /policy.versions\["a\/b"\]/],
  [{ policy: { signers: { 'a/*': ['72D7468F'] } } }, /16 hex digits/],
  [{ policies: { a: { minimumage: '3d' } } }, /did you mean "minimumAge"/],
])('the access settings %j are rejected with a specific error', async (settings, message) => {
  await expect(load(settings)).rejects.toThrow(message)
})

test.each([
  { auth: null },
  { auth: {}, listen: { tls: 'off' } },
  { auth: {}, listen: { ...PLAIN, trustedProxies: ['10.0.0.0/8', '::1'] } },
  identity(GITHUB, { repository_owner_id: 1234567 }),
  identity(GITHUB, { repository: 'acme/*' }),
  identity('https://gitlab.com', { project_path: 'acme/**' }),
  identity(`https://oidc.circleci.com/org/${UUID}`, {}),
  identity('https://gitlab.com', { groups_direct: 'acme/**' }),
  atGoogle({ hd: 'acme.example' }),
  atGoogle({ email: '*@acme.iam.gserviceaccount.com' }),
])('the configuration %j loads, and denies anonymous callers', async (settings) => {
  expect((await load(settings)).auth?.anonymous).toBe('refuse')
})

test.each([GOOGLE, 'accounts.google.com'])('an identity that any account at %s matches is rejected', async (issuer) => {
  for (const claims of [{}, { email_verified: true }, { hd: '*' }]) {
    const loading = load({ auth: { identities: [{ name: 'a', issuer, audience: 'a', keysUrl: GOOGLE, claims }] } })
    await expect(loading).rejects.toThrow(/auth\.identities\[0\]\.claims: anyone can get a token.*hd: example\.com/)
  }
})

test.each([
  ['https://agent.buildkite.com', { pipeline_slug: 'deploy' }, { organization_slug: 'acme' }],
  ['https://agent.buildkite.com', { organization_slug: 'acme*' }, { pipeline_id: UUID }],
  ['https://agent.buildkite.com', { sub: 'organization:acme**' }, { sub: 'organization:acme:**' }],
  ['https://agent.buildkite.com', { queue_key: 'default' }, { sub: UUID }],
  ['https://oidc.circleci.com', { 'oidc.circleci.com/vcs-ref': 'refs/heads/main' }, { sub: `org/${UUID}/**` }],
  [HCP, { terraform_workspace_name: 'prod' }, { terraform_organization_name: 'acme' }],
  ['https://app.eu.terraform.io', { sub: 'organization:**' }, { terraform_workspace_id: 'ws-1' }],
  [HCP, { sub: 'organization:*:project:*:workspace:prod:run_phase:*' }, { sub: 'organization:acme:**' }],
  [HCP, { terraform_full_workspace: 'organization:acme*:project:a:workspace:b' }, { terraform_project_id: 'prj-1' }],
  [ENV0, {}, { organizationId: UUID }],
  [ENV0, { environmentName: 'prod' }, { 'https://env0.com/organizationId': UUID }],
  [ENV0, { sub: 'auth0|*' }, { sub: 'auth0|63021f2c' }],
  ['https://scalr.io', { scalr_workspace_name: 'prod' }, { scalr_account_id: 'acc-1' }],
  ['https://scalr.io', { sub: 'account:*:environment:prod:workspace:net' }, { sub: 'account:acme:**' }],
  ['https://api.app.stackguardian.io', { sub: '/orgs/acme*' }, { sub: '/orgs/acme' }],
  [PULUMI, { 'https://pulumi.com/current_env': 'net/prod' }, { 'https://pulumi.com/org_id': UUID }],
  [PULUMI, { sub: 'pulumi:org:*:env:*' }, { sub: `pulumi:org:${UUID}:env:*` }],
  ['https://login.microsoftonline.com/9188040d-6c67-4c5b-b112-36a304b66dad/v2.0', { sub: '*' }, { oid: UUID }],
])('at %s, any customer matches %j, so even strictAccess: false requires a claim like %j', async (issuer, any, own) => {
  await expect(load({ ...identity(issuer, any), strictAccess: false })).rejects.toThrow(/claims: anyone can get/)
  await expect(load(identity(issuer, own))).resolves.toBeDefined()
})

test('a reload cannot enable auth while the running listener still has TLS off', async () => {
  const [running, loaded] = [await load({ listen: PLAIN }), await load({ auth: {} })]
  expect(() => applyReloadableSettings(running, loaded)).toThrow(/unencrypted/)
})

test('a pattern without a host applies only to registry.terraform.io', () => {
  expect(parseAddressPattern('HashiCorp/*', 'provider')).toBe('registry.terraform.io/hashicorp/*')
  expect(parseAddressPattern('A.example:443/Acme/*/aws', 'module')).toBe('a.example/acme/*/aws')
})

test('parsing an address pattern is idempotent, and the pattern matches its own addresses', () => {
  const part = fc.oneof(fc.constantFrom('*', 'Acme', 'aws', 'a.example'), fc.string({ maxLength: 3 }))
  const kinds = fc.constantFrom('provider', 'module')
  const property = fc.property(fc.array(part, { maxLength: 5 }), kinds, (parts, kind) => {
    const pattern = parseAddressPattern(parts.join('/'), kind)
    if (pattern === undefined) return
    expect(parseAddressPattern(pattern, kind)).toBe(pattern)
    expect(matchesAddressPattern(pattern, pattern.replaceAll('*', 'X'))).toBe(true)
  })
  fc.assert(property, { seed: 16, numRuns: 2_000 })
})

test('an include for a host that is not served causes a warning', async () => {
  const warnings: string[] = []
  await load(
    { origins: ['*.a.example'], policy: { providers: { include: ['acme/s', '*/a/b', 'b.a.example/a/b'] } } },
    warnings,
  )
  expect(warnings).toEqual([expect.stringContaining('policy.providers: registry.terraform.io/acme/s matches nothing')])
})
