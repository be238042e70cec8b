import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { loadConfig } from '../../src/config/load.ts'
import type { DiagnosticsOptions } from '../../src/doctor/diagnostics.ts'
import { findLocalHealthzProblem } from '../../src/server/startup/health-check.ts'
import { freePort } from '../fixtures/free-port.ts'
import { runAdminCommand } from '../fixtures/git-testbed.ts'
import { type InProcessTestMirror, startMirror } from '../fixtures/mirror-fixture.ts'
import { providerAndModuleHostBlock, recommendedCliConfig } from '../fixtures/module-client.ts'
import type { TestOrigin } from '../fixtures/origin/origin.ts'
import { runCommand } from '../fixtures/run-command.ts'
import { credentialsConfig, networkMirrorConfig } from '../fixtures/terraform-cli.ts'
import { createIdentityConfig, TestJwtSigningKey } from '../server/access/issuer.ts'
import {
  createTokenConfig,
  getTestToken,
  SHARED_REGISTRY_HOST,
  startTwoTeamsOrigin,
  twoTeamsConfig,
  withTestToken,
} from '../server/access/two-teams.ts'
import {
  createDoctorFixture,
  type DoctorConfigOverrides,
  type DoctorFixture,
  type DoctorReport,
} from './doctor-fixture.ts'
import { startRewritingProxy } from './rewriting-proxy.ts'

const RED = getTestToken('red')
const key = new TestJwtSigningKey()
const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: InProcessTestMirror
/** The mirror's directory, and the directory of a client without the mirror's configuration. */
let server: DoctorFixture
let laptop: DoctorFixture

function settings(auth: object = {}) {
  const tokens = { expired: createTokenConfig('expired', { policy: 'red', expires: '2090-01-01' }) }
  const teams = twoTeamsConfig({ identities: [createIdentityConfig(origin)], tokens, ...auth })
  return { ...teams, defaultOrigin: SHARED_REGISTRY_HOST, archives: { maxSize: '100MB' } }
}

beforeAll(async () => {
  origin = opened.use(await startTwoTeamsOrigin(['1.0.0']))
  key.publishAt(origin)
  server = opened.use(await createDoctorFixture(origin))
  laptop = opened.use(await createDoctorFixture(origin))
  mirror = opened.use(await startMirror({ origin, directory: server.directory, config: settings() }))
  for (const team of ['blue', 'red'])
    await mirror.archive(`${team}/widget`, '1.0.0', 'linux_amd64', withTestToken(team))
  await mirror.index('red/widget', { headers: { authorization: `Bearer ${key.jwt()}` } })
})
afterAll(() => opened.disposeAsync())

type Options = Partial<DiagnosticsOptions> & { token?: string; client?: string }

/** Every run also asserts that no token or signed link is shown. */
async function examine({ token, client, env, ...options }: Options, fixture = server): Promise<DoctorReport> {
  const trust = { SSL_CERT_FILE: join(mirror.dataDir, 'trust/ca.pem'), SSL_CERT_DIR: join(laptop.directory, 'none') }
  if (client !== undefined) await fixture.write('cli.tfrc', client)
  const findings = await fixture.runDoctor({
    isOffline: true,
    providers: [],
    baseUrl: new URL(mirror.url),
    ...(client === undefined ? {} : { clientFile: 'cli.tfrc' }),
    env: { ...trust, TERRAMIRROR_TOKEN: token, ...env },
    ...options,
  })
  expect(findings.lines.join('\n')).not.toMatch(/planted|eyJ|\/~\w/)
  return findings
}

describe('a healthy mirror with authentication', () => {
  test('gets no warnings from doctor when no token is given', async () => {
    const findings = await examine({ isOffline: false })
    expect(findings.warningsAndProblems).toEqual([])
    expect(findings.linesStartingWith('skipped base URL: documents')).toContain('--token-file')
    expect(findings.linesStartingWith('ok identity ci')).toContain('has 1 key')
  })

  test("is probed by doctor with a package that the token's policy allows", async () => {
    const findings = await examine({ tokenFile: await server.write('token', `\ufeff${RED}\r\n`) })
    expect(findings.warningsAndProblems).toEqual([])
    expect(findings.linesStartingWith('ok base URL')).toMatch(/red\/widget arrive unchanged\n.*ranges arrive unchanged/)
    expect(findings.linesStartingWith('ok token of')).toMatch(
      /auth.tokens.red\n.*would see the providers .*\/red\/\*.*\n.*accepts it/,
    )
  })

  test('hints at --modules in "list", and at named policies in "policy"', async () => {
    await mirror.request(`/v1/modules/${SHARED_REGISTRY_HOST}/red/net/aws/1.0.0/download`, withTestToken('red'))
    await expect
      .poll(async () => (await runAdminCommand(mirror, 'list')).stderr)
      .toContain('cached modules: 1; --modules')
    expect((await runAdminCommand(mirror, 'policy')).stderr).toContain('"terramirror policy red"')
  })

  test('passes the health check and serves the operator commands', async () => {
    const config = await loadConfig({
      set: [`listen.port=${new URL(mirror.url).port}`],
      cwd: server.directory,
      env: {},
    })
    expect(await findLocalHealthzProblem(config)).toBeUndefined()
    for (const line of ['list', 'stats', 'origins', 'verify', 'show red/widget', 'explain red/widget 1.0.0']) {
      expect(await runAdminCommand(mirror, ...line.split(' ')), line).toMatchObject({ code: 0 })
    }
  })
})

describe("doctor's token checks", () => {
  test.each([
    ['revoked', /which is revoked.*\n.*rejects it: the token was revoked/],
    ['foreign', /not in auth.tokens.*\n.*rejects it: this mirror does not know/],
  ])('report that both the configuration and the running mirror reject a %s token', async (name, reason) => {
    const problems = (await examine({ token: getTestToken(name) })).linesStartingWith('problem token')
    expect(problems).toMatch(reason)
    expect(problems).not.toContain('run this with')
  })

  test('warn two weeks before a token expires, and report a problem once it has expired', async () => {
    const at = (day: string) => examine({ token: getTestToken('expired'), now: () => new Date(day) })
    expect((await at('2089-12-18')).linesStartingWith('warning tokens')).toBe('')
    expect((await at('2089-12-20')).linesStartingWith('warning tokens')).toContain(
      'auth.tokens.expired expires at 2090-01-02',
    )
    expect((await at('2090-01-02')).linesStartingWith('problem token of')).toContain('which expired at 2090-01-02')
  })

  test('send the token only to a server with a trusted certificate', async () => {
    expect((await examine({ token: RED }, laptop)).linesStartingWith('ok token')).toContain('accepts it')
    const env = { SSL_CERT_FILE: join(laptop.directory, 'origin-ca.pem') }
    expect((await examine({ token: RED, env }, laptop)).linesStartingWith('skipped token')).toContain(
      'no trusted connection',
    )
  })

  test('test the token behind a reverse proxy that forwards only /providers/', async () => {
    await using plain = await startMirror({ origin, config: { ...settings(), listen: { port: 0, tls: 'off' } } })
    await using proxy = await startRewritingProxy(plain.url, (response) => {
      if (!response.path.startsWith('/providers/'))
        Object.assign(response, { status: 404, headers: {}, body: Buffer.of() })
    })
    const env = { SSL_CERT_FILE: await laptop.write('front.pem', proxy.caPem) }
    const findings = await examine({ token: RED, env, baseUrl: new URL(proxy.url) }, laptop)
    expect(findings.linesStartingWith('ok token')).toContain('accepts it')
    expect(findings.linesStartingWith('ok base URL')).toContain('the mirror responds')
  })

  test('do not print a token that was passed to --token-file by mistake', async () => {
    const args = ['--offline', '--config', join(laptop.directory, 'config.yaml'), '--token-file', RED]
    const { code, stdout } = await runCommand(['doctor', ...args])
    expect([code, stdout]).toEqual([1, expect.stringContaining('--token-file cannot be read (ENOENT)')])
    expect(stdout).not.toContain(RED)
  })

  test("report a token that is treated as anonymous, unless it may be the origin's own token", async () => {
    await mirror.reload(settings({ anonymous: 'public' }))
    await using _ = { [Symbol.asyncDispose]: () => mirror.reload(settings()) }
    expect((await examine({ token: 'planted' })).linesStartingWith('problem token')).toContain(
      'treats its holder as anonymous',
    )
    const findings = await examine({
      client: recommendedCliConfig(mirror.url) + credentialsConfig(SHARED_REGISTRY_HOST, 'planted'),
    })
    expect(findings.warningsAndProblems).toEqual([])
    expect(findings.linesStartingWith('ok token of')).toContain(
      `anonymous caller, its holder would see the providers ${SHARED_REGISTRY_HOST}/acme/*;`,
    )
  })
})

test('doctor and stats report a rejected reload, a revoked token that still works, and a pending restart', async () => {
  await using fixture = await createDoctorFixture(origin)
  const config = { ...twoTeamsConfig(), admin: { listen: { port: await freePort() } } }
  await using running = await startMirror({ origin, directory: fixture.directory, config })
  const revoking = { ...config, ...twoTeamsConfig({ tokens: { red: createTokenConfig('red', { revoked: true }) } }) }
  const diagnose = () => examine({ token: RED, baseUrl: new URL(running.url) }, fixture)
  await running.reload({ ...config, mode: 'sealed' })
  await running.reload({ ...revoking, mode: 'sealed', upstream: { caFile: './missing' } })
  const findings = await diagnose()
  expect(findings.linesStartingWith('problem reload')).toContain('upstream.caFile')
  expect(findings.linesStartingWith('warning reload')).toContain('changes to mode')
  expect(findings.linesStartingWith('problem token')).toContain('accepts it, although the configuration rejects it')
  expect((await runAdminCommand(running, 'stats')).stdout).toMatch(
    /last reload +REJECTED.*\n.*caFile.*\nneeds restart +mode/,
  )
  await running.reload(revoking)
  expect((await diagnose()).all.filter(({ check }) => check === 'reload')).toMatchObject([{ verdict: 'ok' }])
})

describe("doctor's JWT checks", () => {
  test('report which providers the job with this JWT may use', async () => {
    const findings = await examine({
      token: key.jwt(),
      providers: [`${SHARED_REGISTRY_HOST}/red/widget`, `${SHARED_REGISTRY_HOST}/blue/widget`],
    })
    expect(findings.linesStartingWith('ok token of')).toMatch(
      /identity ci, and the JWT is valid\n.*this job would see.*\n.*may use/,
    )
    expect(findings.warningsAndProblems).toEqual([
      expect.stringContaining('blue/widget: policies.red.providers: no pattern'),
    ])
  })

  test.each([
    [{ iss: 'https://other.test' }, /ci requires iss ".*" \(it has "https:\/\/other.test"\)/],
    [{ aud: ['x'], ref: undefined }, /aud ".*" \(it has \["x"\]\) and ref "refs\/heads\/\*\*" \(it has none\)/],
    [{ exp: 1 }, /but the JWT has expired.*\n.*this job would see/],
    [{ ref: undefined, _claim_names: { ref: 'a' } }, /may match the identity ci, but .* left out the claim "ref"/],
    [{ nbf: 2 ** 33 }, /identity ci, but .* not valid yet/],
  ])('explain why a JWT with the claims %o is not accepted', async (claims, reason) => {
    expect((await examine({ token: key.jwt(claims) })).lines.join('\n')).toMatch(reason)
  })

  test('report an invalid signature, and list no access for that JWT', async () => {
    const findings = await examine({ token: new TestJwtSigningKey().jwt({}, { kid: key.id }) })
    expect(findings.linesStartingWith('problem token')).toMatch(/identity ci, but .* signature is not valid/)
    expect(findings.linesStartingWith('ok token of')).toBe('')
  })
})

describe('doctor on a mirror that has never run', () => {
  async function examineNew(more: DoctorConfigOverrides): Promise<DoctorReport> {
    await using fixture = await createDoctorFixture(origin, { ...settings(), ...more })
    const findings = await fixture.runDoctor({ env: { TERRAMIRROR_TOKEN: key.jwt() }, providers: [] })
    expect(await readdir(fixture.directory)).toEqual(['config.yaml', 'origin-ca.pem'])
    return findings
  }

  test('contacts no OIDC issuer if the mirror is sealed', async () => {
    origin.reset()
    expect((await examineNew({ mode: 'sealed' })).linesStartingWith('problem identity ci')).toContain('set "keys"')
    const keys = await laptop.write('keys.json', JSON.stringify(key.keySet))
    const withFile = await examineNew({
      mode: 'sealed',
      ...settings({ identities: [createIdentityConfig(origin, { keys })] }),
    })
    expect(withFile.linesStartingWith('ok token of')).toContain('the JWT is valid')
    expect(origin.requests).toEqual([])
  })

  test('reports a failing OIDC issuer as a problem, but only warns once its keys are stored', async () => {
    using _ = origin.fault({ when: ({ url }) => url === '/keys' }, { status: 403 })
    expect((await examineNew({})).linesStartingWith('problem identity ci')).toMatch(/cannot be fetched: .*403/)
    expect((await examine({ isOffline: false })).linesStartingWith('warning identity ci')).toContain('stay in use')
  })

  test('summarizes the policies, and reports patterns for unknown hosts', async () => {
    const providers = { include: ['hashicorp/*', '*/acme/*'], exclude: ['*/*/old'] }
    const findings = await examineNew({ policy: { providers, git: { exclude: ['git.test/a/b'] }, minimumAge: '3d' } })
    expect(findings.warningsAndProblems.filter((line) => / policy[.:]/.test(line))).toEqual([
      expect.stringContaining('registry.terraform.io/hashicorp/* matches nothing'),
      expect.stringContaining('git.test is not in "git"'),
    ])
    expect(findings.linesStartingWith('ok policies.public')).toContain(
      `the providers ${SHARED_REGISTRY_HOST}/acme/* that are also in registry.terraform.io/hashicorp/*, */acme/* except */*/old; the modules ${SHARED_REGISTRY_HOST}/acme/*/*; no version younger than 3d`,
    )
  })
})

describe("doctor's check of client credentials", () => {
  const withToken = () => networkMirrorConfig(mirror.baseUrl) + credentialsConfig(new URL(mirror.url).host, RED)
  const env = { [`TF_TOKEN_${SHARED_REGISTRY_HOST.replaceAll('.', '_')}`]: RED }

  test.each<[string, () => Options]>([
    ['a credentials block', () => ({ client: withToken() })],
    ['user-info', () => ({ client: networkMirrorConfig(mirror.baseUrl.replace('//', `//me:${RED}@`)) })],
    [
      'the path',
      () => ({
        client: providerAndModuleHostBlock(`${mirror.url}t/${RED}/`) + credentialsConfig(SHARED_REGISTRY_HOST, 'other'),
      }),
    ],
    [
      'TF_TOKEN',
      () => ({
        client: providerAndModuleHostBlock(mirror.url) + credentialsConfig(SHARED_REGISTRY_HOST, 'other'),
        env,
      }),
    ],
  ])("finds the client's token in %s", async (_, options) => {
    const findings = await examine(options())
    expect(findings.warningsAndProblems).toEqual([])
    expect(findings.linesStartingWith('ok token of')).toMatch(/auth.tokens.red.*accepts it/s)
  })

  test.each<[string, () => Options]>([
    ['the label lacks the port', () => ({ client: withToken().replace(/:\d+" /, '" ') })],
    [`has one for ${SHARED_REGISTRY_HOST}`, () => ({ client: withToken() + providerAndModuleHostBlock(mirror.url) })],
    [
      `a token of the mirror is sent to ${SHARED_REGISTRY_HOST}`,
      () => ({ client: withToken() + credentialsConfig(SHARED_REGISTRY_HOST, RED) }),
    ],
    ['_test: a token of the mirror is sent to', () => ({ client: withToken(), env })],
    ['rejected in a path', () => ({ client: providerAndModuleHostBlock(`${mirror.url}t/${getTestToken('blue')}/`) })],
    ['/t/…/providers/', () => ({ client: networkMirrorConfig(`${mirror.url}t/${RED}/providers`) })],
  ])('reports misconfigured credentials with the message "%s"', async (text, options) => {
    expect((await examine(options())).warningsAndProblems.join('\n')).toContain(text)
  })
})
