import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, beforeEach, expect, test, vi } from 'vitest'
import { logIn } from '../../src/client/login/login.ts'
import { freePort } from '../fixtures/free-port.ts'
import { type InProcessTestMirror, startMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { runCommand } from '../fixtures/run-command.ts'
import { createTokenConfig, getTestToken } from '../server/access/two-teams.ts'
import { DoctorReport } from './doctor-fixture.ts'

const TOKEN = getTestToken('red')
let origin: TestOrigin
let mirror: InProcessTestMirror
let laptop: string
let working: Record<string, string | undefined>

beforeAll(async () => {
  origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  mirror = await startMirror({
    origin,
    config: {
      auth: { tokens: { red: createTokenConfig('red', { policy: 'all' }) } },
      policies: { all: { providers: {} } },
    },
  })
  const caFile = join(mirror.dataDir, 'trust', 'ca.pem')
  working = { TERRAMIRROR_URL: mirror.url, TERRAMIRROR_CA_FILE: caFile, TERRAMIRROR_TOKEN: TOKEN }
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})
beforeEach(async () => {
  laptop = await mkdtemp(join(tmpdir(), 'test-laptop-'))
})
afterEach(() => rm(laptop, { recursive: true }))

async function doctor(env: Record<string, string | undefined>, ...args: string[]) {
  vi.spyOn(process, 'cwd').mockReturnValue(laptop)
  const home = { HOME: laptop, XDG_CACHE_HOME: laptop, ACTIONS_ID_TOKEN_REQUEST_URL: undefined }
  const { code, stdout } = await runCommand(['doctor', '--json', ...args], { ...home, ...env })
  const { well, findings } = JSON.parse(stdout)
  expect(code).toBe(well ? 0 : 1)
  expect(stdout).not.toContain(TOKEN)
  return new DoctorReport(findings)
}

test('on a client machine, doctor reports the mirror, the CA, the credentials and the caller', async () => {
  await mkdir(join(laptop, 'data'))
  expect((await doctor(working, '--provider', `${REGISTRY_HOST}/acme/widget`)).lines.slice(1)).toEqual([
    `ok mirror: exec would use ${mirror.url} (from TERRAMIRROR_URL), which responds`,
    `ok CA: the certificate is valid, and trusted through ${working.TERRAMIRROR_CA_FILE}`,
    'ok credentials: the token comes from TERRAMIRROR_TOKEN',
    expect.stringContaining(`ok caller: the token red, which may use ${REGISTRY_HOST}`),
    `ok provider ${REGISTRY_HOST}/acme/widget: the mirror lists its versions for this caller`,
  ])
})

test('with --offline, doctor also checks the machine, but only the mirror of exec can make it fail', async () => {
  await mkdir(join(laptop, 'data'))
  await writeFile(join(laptop, 'data', 'state'), 'not a directory')
  expect((await doctor({}, '--offline')).linesStartingWith('problem')).toContain('problem state folder')
  const findings = await doctor(working, '--offline')
  expect(findings.linesStartingWith('problem')).toBe('')
  for (const start of ['warning state folder', 'ok data folder', 'ok caller'])
    expect(findings.linesStartingWith(start)).toContain(start)
  const denied = await doctor({ ...working, TERRAMIRROR_TOKEN: 'wrong' }, '--offline')
  expect(denied.linesStartingWith('problem')).toContain('does not know the token')
})

test('doctor accepts the flags of exec, which override the environment variables', async () => {
  const [file, { fingerprint256 }] = [join(laptop, 'token'), new X509Certificate(mirror.caPem)]
  await writeFile(file, TOKEN)
  const env = { TERRAMIRROR_URL: 'https://localhost:1/', TERRAMIRROR_TOKEN: 'wrong' }
  const findings = await doctor(env, '--mirror', mirror.url, '--ca-fingerprint', fingerprint256, '--token-file', file)
  expect(findings.linesStartingWith('ok')).toMatch(
    /from --mirror.*\n.*the given fingerprint\n.*comes from .*\/token\n.*token red/,
  )
})

test('doctor reports the cause of each failure that would stop exec, without printing secrets', async () => {
  const closed = `localhost:${await freePort()}`
  const adminToken = (await readFile(join(mirror.dataDir, 'state', 'admin-token'), 'utf8')).trim()
  const cases: [Record<string, string | undefined>, string][] = [
    [{ TERRAMIRROR_URL: `https://user:${TOKEN}@${closed}/` }, `mirror: cannot use the mirror https://${closed}/`],
    [{ TERRAMIRROR_CA_FILE: undefined }, 'pass --ca-file or --ca-fingerprint'],
    [{ TERRAMIRROR_TOKEN: undefined }, 'it requires credentials'],
    [{ TERRAMIRROR_TOKEN: 'wrong' }, 'The token came from TERRAMIRROR_TOKEN'],
    [{ TERRAMIRROR_TOKEN_FILE: TOKEN }, 'the token file cannot be read'],
    [{ TERRAMIRROR_URL: mirror.adminUrl }, "the mirror's admin port"],
    [{ TERRAMIRROR_URL: mirror.adminUrl, TERRAMIRROR_TOKEN: adminToken }, "the mirror's admin port"],
  ]
  for (const [env, cause] of cases)
    expect((await doctor({ ...working, ...env })).warningsAndProblems).toEqual([expect.stringContaining(cause)])
  expect((await doctor({}, '--offline', '--base-url', mirror.adminUrl)).linesStartingWith('problem')).toContain(
    "the mirror's admin port",
  )
})

test('login explains the mistake when it is given the admin port', async () => {
  const options = { caFile: working.TERRAMIRROR_CA_FILE } as Parameters<typeof logIn>[1]
  vi.stubEnv('TERRAMIRROR_CONFIG_DIR', laptop)
  await expect(logIn(new URL(mirror.adminUrl), options)).rejects.toThrow("the mirror's admin port")
  vi.unstubAllEnvs()
})

test.each([401, 403])("doctor and login attribute a reverse proxy's %i to its sign-in", async (status) => {
  await using proxy = createServer((_request, response) => response.writeHead(status).end('<html>'))
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/`
  const cause = expect.stringContaining('If a reverse proxy there has its own sign-in')
  expect((await doctor({ TERRAMIRROR_URL: url, TERRAMIRROR_TOKEN: TOKEN })).warningsAndProblems).toEqual([cause])
  vi.stubEnv('TERRAMIRROR_CONFIG_DIR', laptop)
  await expect(logIn(new URL(url), {} as Parameters<typeof logIn>[1])).rejects.toMatchObject({ message: cause })
  vi.unstubAllEnvs()
})

test('doctor reports a token that the mirror ignores', async () => {
  const config = {
    auth: { anonymous: 'all', tokens: { red: createTokenConfig('red', { policy: 'all' }) } },
    policies: { all: { providers: {} } },
  }
  await using open = await startMirror({ origin, config })
  const env = { TERRAMIRROR_URL: open.url, TERRAMIRROR_CA_FILE: join(open.dataDir, 'trust', 'ca.pem') }
  const findings = await doctor({ ...env, TERRAMIRROR_TOKEN: getTestToken('unknown') })
  expect(findings.warningsAndProblems).toEqual([
    expect.stringMatching(/^problem credentials: .*matches no identity or token.*Correct the token/),
  ])
})

test('doctor reports the built-in mirror without starting it, and still checks the server defaults', async () => {
  const findings = await doctor({}, '--offline')
  expect(findings.linesStartingWith('skipped mirror')).toContain('exec would use the built-in mirror')
  expect(findings.linesStartingWith('ok data folder')).toContain('does not exist yet')
  expect((await doctor(working, '--offline', '--local')).lines.slice(1)).toEqual([
    expect.stringContaining('the built-in mirror'),
  ])
  expect(await readdir(laptop)).toEqual([])
})

test.each(['config.yaml', 'data/format'])(
  "in a directory with %s, doctor checks the server and ignores exec's environment variables",
  async (name) => {
    await mkdir(join(laptop, 'data'))
    await writeFile(join(laptop, name), name === 'config.yaml' ? 'admin: off\n' : '1\n')
    const checksOf = ({ all }: DoctorReport) => all.map(({ check, verdict }) => `${verdict} ${check}`)
    const checks = checksOf(await doctor({ TERRAMIRROR_URL: 'no URL', TERRAMIRROR_TOKEN_FILE: 'missing' }, '--offline'))
    expect(checks).toEqual(checksOf(await doctor({}, '--offline')))
    expect(checks).toContain('ok data folder')
  },
)

test("another program's config.yaml does not keep doctor from checking the mirror that exec uses", async () => {
  await writeFile(join(laptop, 'config.yaml'), 'region: eu-west-1\n')
  expect((await doctor(working)).lines).toContainEqual(expect.stringContaining('ok caller: the token red'))
})

test('doctor reports an invalid TERRAMIRROR_URL, even next to an invalid config.yaml', async () => {
  const finding = expect.stringContaining('problem mirror: TERRAMIRROR_URL: expected an absolute URL')
  expect((await doctor({ TERRAMIRROR_URL: 'no URL' })).lines).toEqual([finding])
  await writeFile(join(laptop, 'config.yaml'), 'region: eu-west-1\n')
  const { lines } = await doctor({ TERRAMIRROR_URL: 'no URL' })
  expect(lines).toEqual([expect.stringContaining('problem configuration'), finding])
})
