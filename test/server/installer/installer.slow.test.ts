import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { mkdtemp, readdir, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { writeApplicationDirectory } from '../../../packaging/application.ts'
import { findPrograms } from '../../clients.ts'
import { freePort } from '../../fixtures/free-port.ts'
import { type SpawnedMirror, spawnMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { hasPrograms } from '../../prerequisites.ts'

const PATHS = ['/install.sh', '/install/terramirror.tgz', '/install/node.tgz', '/install/glibc.tgz']
const SECRETS = [
  'config.yaml',
  '.env',
  'config.example.yaml',
  'deploy/values.yaml',
  'dist/key.pem',
  'docs/notes.txt',
  'docs/runbook.md',
  'dist/secrets.sh',
]
const auth = { tokens: { ci: { sha256: hash('sha256', 'token') } } }
const config = { auth, admin: 'off', publicUrl: "https://mirror.example.test/it's/", listen: { port: 0, tls: 'off' } }

let application: string
let origin: TestOrigin
let mirror: SpawnedMirror

/** The program as the image has it. With `publicUrl`, the start notice does not tell the port. */
async function spawnApplication(): Promise<SpawnedMirror> {
  const port = await freePort()
  const program = [process.execPath, join(application, 'dist/terramirror.js')] as const
  const spawned = await spawnMirror({ origin, program, config: { ...config, listen: { ...config.listen, port } } })
  return Object.assign(spawned, { url: `http://localhost:${port}/` })
}

beforeAll(async () => {
  application = await mkdtemp(join(tmpdir(), 'test-installer-'))
  await writeApplicationDirectory(application)
  for (const file of SECRETS) await writeFile(join(application, file), 'secret')
  origin = await startOrigin()
  mirror = await spawnApplication()
})
afterAll(async () => {
  for (const each of [mirror, origin]) await each[Symbol.asyncDispose]()
  await rm(application, { recursive: true })
})

test('the installer returns 503 while a program file is missing, and recovers when the file is back', async () => {
  await rename(join(application, 'package.json'), join(application, 'away'))
  const response = await mirror.request('/install/terramirror.tgz')
  await rename(join(application, 'away'), join(application, 'package.json'))
  expect([response.status, response.json().code]).toEqual([503, 'PROGRAM_MISSING'])
  expect((await mirror.request('/install/terramirror.tgz')).status).toBe(200)
})

test("install.sh has every archive's checksum, and all installer files are public and sent with no-store", async () => {
  const script = (await mirror.request('/install.sh')).body.toString()
  for (const path of PATHS) {
    const { status, headers, body } = await mirror.request(path)
    expect([status, headers['cache-control']]).toEqual([200, 'no-store'])
    if (path === '/install.sh') continue
    expect(script).toContain(`_sha256='${hash('sha256', body)}'`)
    expect((await mirror.request(path, { method: 'HEAD' })).headers['content-length']).toBe(String(body.length))
  }
  expect((await mirror.request('/docs/install.md')).status).toBe(401)
  await expect.poll(() => readdir(join(mirror.dataDir, 'tmp'))).toEqual([])
})

test("the CLI package has the program, manual and licenses, and none of the operator's files", async () => {
  const { body: input } = await mirror.request('/install/terramirror.tgz')
  const names = execFileSync('tar', ['-tz'], { input, encoding: 'utf8' }).replaceAll('package/', '').split('\n')
  const expected = ['dist/terramirror.js', 'docs/exec.md', 'THIRD-PARTY-LICENSES.txt', 'node_modules/openpgp/LICENSE']
  expect(names).toEqual(expect.arrayContaining(expected))
  expect(names.filter((name) => SECRETS.includes(name))).toEqual([])
})

test('a second mirror process serves an identical install.sh, so a pinned checksum stays valid', async () => {
  await using other = await spawnApplication()
  const [first, second] = await Promise.all([mirror.request('/install.sh'), other.request('/install.sh')])
  expect(second.body.toString()).toBe(first.body.toString())
})

test.runIf(hasPrograms('shellcheck'))(
  "install.sh passes shellcheck as POSIX sh, even with a quote in the mirror's URL",
  async () => {
    const { body: input } = await mirror.request('/install.sh')
    expect(input.toString()).toContain("default_mirror='https://mirror.example.test/it'\\''s/'")
    execFileSync(findPrograms('shellcheck')[0] ?? '', ['--shell=sh', '-'], { input, encoding: 'utf8' })
  },
)

test('installer.enabled: false turns off all installer routes without a restart', async () => {
  await using off = await startMirror({ origin, config: { auth } })
  await off.reload({ auth, installer: { enabled: false } })
  for (const path of PATHS) {
    const response = await off.request(path)
    expect([response.status, response.json().error]).toEqual([404, expect.stringContaining('installer.enabled')])
  }
  expect((await off.request('/', { headers: { authorization: 'Bearer token' } })).body.toString()).not.toContain(
    'install.sh',
  )
})
