import { once } from 'node:events'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { dirname, join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { LoginFile } from '../../../src/client/login/stored-login.ts'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { TEST_ISSUER_URL, TEST_JWT_AUDIENCE, TestJwtSigningKey } from '../access/issuer.ts'
import {
  fetchModuleVersions,
  IN_HOUSE_HOST,
  IN_HOUSE_MODULE,
  inHouseMirrorOptions,
  startInHouseMirror,
  tempDirectoryWithFiles,
} from '../in-house/in-house-fixture.ts'
import { signInToConsole } from '../ui/console-client.ts'

const key = new TestJwtSigningKey()
const RELEASE = { name: 'release', claims: { repository: 'acme/network', ref: 'refs/tags/*' } }
const PUBLISHER = { ...RELEASE, admin: { role: 'publish', addresses: [`${IN_HOUSE_HOST}/team/network/*`] } }
const OPERATORS = { name: 'operators', claims: { groups: 'platform' }, admin: { role: 'write' } }
const JOBS = { name: 'jobs', claims: { repository: 'acme/*' } }
const ADA = { sub: '00u8f3kq2LmXw7', email: 'ada@acme.example', groups: ['platform'], repository: undefined }

async function openMirror(identities: object[] = [OPERATORS, PUBLISHER, JOBS], settings = {}) {
  const keys = join(await tempDirectoryWithFiles({ 'keys.json': JSON.stringify(key.keySet) }), 'keys.json')
  const configOf = (entries: object[]) => ({
    ...settings,
    policies: { open: { modules: {} } },
    auth: {
      anonymous: 'open',
      identities: entries.map((entry) => ({ issuer: TEST_ISSUER_URL, audience: TEST_JWT_AUDIENCE, keys, ...entry })),
    },
  })
  const directory = await tempDirectoryWithFiles()
  const mirror = await startInHouseMirror(directory, {}, configOf(identities))
  onTestFinished(() => mirror[Symbol.asyncDispose]())
  return {
    mirror,
    reload: (entries: object[]) => mirror.reload(inHouseMirrorOptions(directory, {}, configOf(entries)).config ?? {}),
    run: async (args: string[], env: Record<string, string>) => {
      const connection = ['--server', mirror.adminUrl, '--ca-file', join(mirror.dataDir, 'trust/ca.pem')]
      const { code, stdout, stderr } = await runCommand([...args, ...connection], env)
      return `${code} ${stdout}${stderr}`
    },
    audit: async () => {
      const text = await readFile(join(mirror.dataDir, 'state/journals/audit.ndjson'), 'utf8')
      return text.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line)]))
    },
  }
}

/** The variables of a GitHub Actions job with `id-token: write`, and the audiences that it requested. */
async function startJob(repository: string) {
  const audiences: string[] = []
  const server = createServer(({ url = '' }, response) => {
    const aud = new URL(url, 'http://localhost').searchParams.get('audience') ?? ''
    audiences.push(aud)
    response.end(
      JSON.stringify({ value: key.jwt({ aud, repository, sub: `repo:${repository}`, ref: 'refs/tags/v1' }) }),
    )
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server[Symbol.asyncDispose]())
  const env = {
    ACTIONS_ID_TOKEN_REQUEST_URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}/token?api-version=2.0`,
    ACTIONS_ID_TOKEN_REQUEST_TOKEN: 'of-the-runner',
  }
  return { env, audiences }
}

test('a GitHub job can publish only its own module with OIDC, and other repositories cannot', async () => {
  const { mirror, run, audit } = await openMirror()
  const source = await tempDirectoryWithFiles({ 'main.tf': '# network\n' })
  const publish = async (repository: string, address: string, version: string) =>
    await run(['publish', source, address, version, '--mirror', TEST_JWT_AUDIENCE], (await startJob(repository)).env)
  expect(await publish('acme/network', IN_HOUSE_MODULE, '1.0.0')).toMatch(/^0 /)
  expect(await publish('acme/network', `${IN_HOUSE_HOST}/team/database/aws`, '1.0.0')).toMatch(
    /^1 .*acme\/network may publish only/s,
  )
  expect(await publish('acme/shop', IN_HOUSE_MODULE, '2.0.0')).toMatch(
    /^1 .*acme\/shop matches the identity jobs, which has no admin role/s,
  )
  expect(await publish('evil/network', IN_HOUSE_MODULE, '3.0.0')).toMatch(/^1 .*its claims match no identity/s)
  expect(await fetchModuleVersions(mirror)).toEqual(['1.0.0'])
  expect((await audit())[0]).toMatchObject({
    who: 'acme/network',
    identity: 'release',
    subject: 'repo:acme/network',
    action: 'publish',
    target: `${IN_HOUSE_MODULE} 1.0.0`,
    result: 'done',
  })
  const token = key.jwt({ repository: 'acme/network', ref: 'refs/tags/v1' })
  for (const path of ['/stats', '//metrics']) expect((await requestAdmin(mirror, path, { token })).status).toBe(403)
})

test('the admin API needs a valid JWT of an identity with a role, and a reload can revoke the role', async () => {
  const { mirror, reload } = await openMirror()
  const statusWith = async (token: string) => (await requestAdmin(mirror, '/stats', { token })).status
  const token = key.jwt(ADA)
  expect(await statusWith(token)).toBe(200)
  const others = [
    key.jwt(),
    key.jwt({ ...ADA, aud: 'another-service' }),
    key.jwt({ ...ADA, exp: 1 }),
    key.jwt({ ...ADA, groups: ['platform-guests'] }),
    new TestJwtSigningKey().jwt(ADA),
  ]
  for (const other of others) {
    // The commands of 1.0 and 1.1 show the message only if it has one of these words.
    const json = { subcode: 'JWT_REJECTED', error: expect.stringMatching(/\b(?:JWT|identity)\b/) }
    expect(await requestAdmin(mirror, '/stats', { token: other })).toMatchObject({ status: 401, json })
  }
  await reload([{ ...OPERATORS, admin: undefined }])
  expect(await statusWith(token)).toBe(401)
  expect(mirror.logText).not.toContain(token)
})

test.for([
  [{}, 'ada@acme.example'],
  [{ email_verified: false, preferred_username: 'ada' }, 'ada'],
  [{ email: undefined, upn: 'ada@corp.example' }, 'ada@corp.example'],
  [{ email: '' }, '00u8f3kq2LmXw7'],
] as const)('the audit log names a person with the claims %j as %s', async ([claims, who]) => {
  const { mirror, audit } = await openMirror()
  await requestAdmin(mirror, '/refresh', {
    method: 'POST',
    body: { address: IN_HOUSE_MODULE },
    token: key.jwt({ ...ADA, ...claims }),
  })
  expect(await audit()).toMatchObject([{ who, identity: 'operators', subject: ADA.sub }])
})

test("a client's credentials go only to the admin API of its own mirror", async () => {
  const { mirror, run } = await openMirror()
  const TERRAMIRROR_TOKEN = key.jwt(ADA)
  expect(await run(['stats'], { TERRAMIRROR_TOKEN, TERRAMIRROR_URL: mirror.url })).toMatch(/^0 /)
  expect(await run(['stats'], { TERRAMIRROR_TOKEN, TERRAMIRROR_URL: TEST_JWT_AUDIENCE })).toMatch(
    /^1 no token for .*TERRAMIRROR_ADMIN_TOKEN/,
  )
  expect(await run(['stats', '--mirror', TEST_JWT_AUDIENCE], { TERRAMIRROR_TOKEN })).toMatch(/^0 /)
  const { env, audiences } = await startJob('acme/network')
  expect(await run(['stats'], { ...env, TERRAMIRROR_URL: TEST_JWT_AUDIENCE })).toMatch(
    /^1 .*issued for another audience/s,
  )
  // A rejected token is renewed once.
  expect(audiences).toEqual([mirror.adminUrl, mirror.adminUrl])
})

test('an operator command warns of a damaged login, and still works with another token', async () => {
  const { mirror, run } = await openMirror()
  const TERRAMIRROR_CONFIG_DIR = await tempDirectoryWithFiles()
  vi.stubEnv('TERRAMIRROR_CONFIG_DIR', TERRAMIRROR_CONFIG_DIR)
  const { path } = new LoginFile(new URL(mirror.url))
  const stats = (env = {}) => run(['stats', '--mirror', mirror.url], { TERRAMIRROR_CONFIG_DIR, ...env })
  expect(await stats()).toMatch(/^1 no token for/)
  await mkdir(dirname(path), { recursive: true })
  await writeFile(path, '{')
  expect(await stats()).toMatch(/^1 .*login\.json is damaged.*terramirror login/)
  expect(await stats({ TERRAMIRROR_TOKEN: key.jwt(ADA) })).toMatch(/^0 /)
})

test.for([
  [[{ ...OPERATORS, claims: { sub: '*' } }], /every account at the issuer would get this role/],
  [[{ ...RELEASE, admin: { role: 'publish' } }], /needs a list of addresses/],
  [[{ ...OPERATORS, claims: { groups_direct: 'acme/platform' } }], /any GitLab CI job/],
  [
    [{ ...OPERATORS, issuer: 'https://accounts.google.com', claims: { email: '*@acme.example' } }],
    /anyone can get a token/,
  ],
  [[JOBS, PUBLISHER], /the identity jobs matches first/],
  [[{ name: 'staff' }, OPERATORS], /the identity staff matches first/],
] as const)('an unsafe or unreachable admin role is a configuration error (case %#)', async ([identities, message]) => {
  await expect(openMirror([...identities])).rejects.toThrow(message)
})

test('console search finds a CI job by project even if a mismatched claim made it anonymous', async () => {
  const { mirror } = await openMirror([PUBLISHER, JOBS], { strictAccess: false })
  const headers = { authorization: `Bearer ${key.jwt({ repository: 'acme-labs/billing' })}` }
  expect((await mirror.request(`/providers/${IN_HOUSE_HOST}/team/tool/index.json`, { headers })).status).toBe(404)
  const { text } = await (await signInToConsole(mirror, await readAdminToken(mirror))).open(
    'search?q=acme-labs/billing',
  )
  expect(text).toMatch(/team\/tool.*acme-labs\/billing.*as anonymous, because release requires repository to match/)
})
