import { execFileSync } from 'node:child_process'
import { createPublicKey } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { z } from 'zod'
import { createConfigSectionsSchema } from '../../../src/config/schema.ts'
import {
  getSchemaProperties,
  getZodRecordValueSchema,
  listSchemaUnionOptions,
} from '../../../src/config/schema-path.ts'
import type { DoctorFinding } from '../../../src/doctor/finding.ts'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { freePort } from '../../fixtures/free-port.ts'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { createTestCa } from '../../fixtures/tls-fixture.ts'
import { createTempDirectory } from '../store/temp-directory.ts'
import { signInToConsole } from '../ui/console-client.ts'

const opened = new AsyncDisposableStack()
const files = opened.use(await createTempDirectory())
const [CERT, KEY, JWKS, MISSING, GARBAGE] = ['cert', 'key', 'jwks', 'missing', 'garbage'].map((name) =>
  join(files.path, name),
) as [string, string, string, string, string]
const ca = await createTestCa()
const address = `127.0.0.1:${await freePort()}`
const url = `https://${address}/`
const origin = { hosts: ['registry.example.test'], address, caPem: ca.caPem }
const PLAIN = { listen: { port: 0, tls: 'off' } }
let running: InProcessTestMirror

const tls = (more: object) => ({ listen: { port: 0, tls: { certFile: CERT, keyFile: KEY, ...more } } })
const transparent = (more: object) => ({
  mode: 'sealed',
  transparent: { hosts: origin.hosts, listen: { tls: { certFile: CERT, keyFile: KEY, ...more } } },
})
const host = (more: object) => ({ hosts: { 'git.example.test': { sshKeyFile: KEY, knownHostsFile: KEY, ...more } } })
const inHouse = (more: object) => ({ origins: { 'tf.example.test': { filesystem: 'releases', ...more } } })
const identity = (more: object) => ({
  auth: { identities: [{ name: 'ci', issuer: url, audience: 'mirror', ...more }] },
})

/** A setting, what an unusable file stops, and a configuration with that file. */
type Row = [setting: string, stops: 'a start and a reload' | 'a start' | 'nothing', config: (file: string) => object]
const BOTH = 'a start and a reload'
const PARSED: Row[] = [
  ['listen.tls.certFile', 'a start', (certFile) => tls({ certFile })],
  ['listen.tls.keyFile', 'a start', (keyFile) => tls({ keyFile })],
  ['listen.tls.clientCaFile', 'a start', (clientCaFile) => tls({ clientCaFile })],
  ['transparent.listen.tls.certFile', 'a start', (certFile) => transparent({ certFile })],
  ['transparent.listen.tls.keyFile', 'a start', (keyFile) => transparent({ keyFile })],
  ['parent.caFile', 'a start', (caFile) => ({ parent: { url, caFile } })],
  ['parent.tokenFile', 'a start', (tokenFile) => ({ parent: { url, tokenFile } })],
  ['upstream.caFile', BOTH, (caFile) => ({ upstream: { caFile } })],
  ['origins.*.caFile', BOTH, (caFile) => ({ origins: { '*.example.test': { caFile } } })],
  ['origins.*.keys', BOTH, (keys) => inHouse({ keys })],
  ['origins.*.signingKeyFile', BOTH, (signingKeyFile) => inHouse({ signingKeyFile })],
  ['hosts.*.caFile', BOTH, (caFile) => host({ caFile })],
  ['programs.*.keys', BOTH, (keys) => ({ programs: { tofu: { url, keys } } })],
  ['programs.*.caFile', BOTH, (caFile) => ({ programs: { tofu: { url, caFile } } })],
  ['trustedExportKeys', BOTH, (file) => ({ trustedExportKeys: [file] })],
  ['auth.identities.keys', BOTH, (keys) => identity({ keys })],
  ['auth.identities.caFile', BOTH, (caFile) => identity({ caFile })],
  ['auth.identities.tokenFile', BOTH, (tokenFile) => identity({ tokenFile })],
  ['auth.identities.caFile', 'nothing', (caFile) => identity({ keys: JWKS, caFile })],
  ['auth.identities.tokenFile', 'nothing', (tokenFile) => identity({ keys: JWKS, tokenFile })],
]
/** The check does not look into these files. */
const UNPARSED: Row[] = [
  ['seed', 'a start', (seed) => ({ seed })],
  [
    'shared.caFile',
    'a start',
    (caFile) => ({ shared: { bucket: 'mirror', endpoint: url, key: 'k'.repeat(32), caFile } }),
  ],
  ['hosts.*.sshKeyFile', 'nothing', (sshKeyFile) => host({ sshKeyFile })],
  ['hosts.*.knownHostsFile', 'nothing', (knownHostsFile) => host({ knownHostsFile })],
]
/** Paths that the mirror creates, or that may appear while it runs. */
const OTHER_PATHS = ['dataDir', 'stateDir', 'clientConfigDir', 'admin.listen.socket', 'origins.*.filesystem']

beforeAll(async () => {
  const { cert, key } = await ca.issue(['localhost', ...origin.hosts])
  const jwks = JSON.stringify({ keys: [createPublicKey(key).export({ format: 'jwk' })] })
  for (const [file, text] of Object.entries({ [CERT]: cert, [KEY]: key, [JWKS]: jwks, [GARBAGE]: '\0garbage' }))
    await writeFile(file, text, { mode: 0o600 })
  running = opened.use(await startMirror({ origin, config: PLAIN }))
})
afterAll(() => opened.disposeAsync())

/** How each of the four reports the file. */
async function tryEverywhere(mirror: InProcessTestMirror, settings: object, file: string) {
  const config = { ...PLAIN, ...settings }
  const judge = (error: unknown, log = '') =>
    String(error).includes(file) ? 'problem' : error || (log.includes(file) && 'warning')
  mirror.clearLog()
  await mirror.reload(config)
  const reload = judge((await requestAdmin(mirror, '/stats')).json.reload.error, mirror.logText)
  await using directory = await createTempDirectory()
  const start = await startMirror({ origin, config, directory: directory.path }).then(async (started) => {
    await started.stop()
    return judge(null, started.logText)
  }, judge)
  const options = ['--config', join(directory.path, 'config.yaml')]
  const { code, stderr } = await runCommand(['config', '--quiet', ...options])
  const { findings } = JSON.parse((await runCommand(['doctor', '--offline', '--json', ...options])).stdout)
  const doctor = (findings as DoctorFinding[]).filter(({ text }) => text.includes(file)).map(({ verdict }) => verdict)
  return { config: judge(code, stderr), doctor: doctor.join(), start, reload }
}

function listPathSettings(schema: z.core.$ZodType, path: string[] = []): string[] {
  return listSchemaUnionOptions(schema).flatMap((option) => {
    if (option instanceof z.ZodArray) return listPathSettings(option.element, path)
    const value = getZodRecordValueSchema(option)
    const children = value ? [['*', value] as const] : [...getSchemaProperties(option)]
    if (children.length > 0) return children.flatMap(([key, child]) => listPathSettings(child, [...path, key]))
    return z.safeParse(schema, 'file').data === '/base/file' ? [path.join('.')] : []
  })
}

test('every setting that names a file is tested here', () => {
  const tested = [...PARSED, ...UNPARSED].map(([setting]) => setting)
  expect(new Set(listPathSettings(createConfigSectionsSchema('/base')))).toEqual(new Set([...tested, ...OTHER_PATHS]))
})

test.for([...PARSED, ...UNPARSED])(
  'config, doctor, a start and a reload all report a bad %s, which stops %s',
  async (row) => {
    const [, stops, configWith] = row
    const start = stops === 'nothing' ? 'warning' : 'problem'
    const expected = { config: 'warning', doctor: start, start, reload: stops === BOTH ? 'problem' : 'warning' }
    for (const file of PARSED.includes(row) ? [MISSING, GARBAGE] : [MISSING])
      expect(await tryEverywhere(running, configWith(file), file), file).toEqual(expected)
  },
)

test('usable files are not reported', async () => {
  const settings = { ...host({ caFile: CERT }), ...identity({ caFile: CERT, tokenFile: KEY }) }
  expect(await tryEverywhere(running, settings, files.path)).toEqual({
    config: false,
    doctor: '',
    start: false,
    reload: false,
  })
})

test('a sealed mirror runs without the CA files of its origins', async () => {
  await using sealed = await startMirror({ origin, config: { ...PLAIN, mode: 'sealed' } })
  const reports = await tryEverywhere(sealed, { mode: 'sealed', upstream: { caFile: MISSING } }, MISSING)
  expect(reports).toEqual({ config: 'warning', doctor: 'warning', start: 'warning', reload: 'warning' })
})

test('a mirror starts with a token from a pipe, which can be read only once', async () => {
  const tokenFile = join(files.path, 'pipe')
  execFileSync('mkfifo', [tokenFile])
  const written = writeFile(tokenFile, 'token')
  await using mirror = await startMirror({ origin, config: { ...PLAIN, parent: { url, tokenFile } } })
  await written
  expect((await mirror.request('/healthz')).status).toBe(200)
})

test("the console's overview names every file of a rejected reload, until a reload succeeds", async () => {
  const { open } = await signInToConsole(running, await readAdminToken(running))
  await running.reload({ ...PLAIN, upstream: { caFile: MISSING }, ...host({ caFile: GARBAGE }) })
  expect((await open('')).text).toMatch(/rejected its configuration.*missing cannot be read.*garbage contains no PEM/s)
  await running.reload(PLAIN)
  expect((await open('')).text).not.toContain('rejected its configuration')
})
