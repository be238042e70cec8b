import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { gitClientEnv } from '../../fixtures/git-client.ts'
import { GitTestbed, runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { BASE_ENV } from '../../programs.ts'
import { useFleetS3Server } from '../fleet/fleet.suite.ts'
import { signInToConsole } from './console-client.ts'

const LINUX = 'linux_amd64'
const opened = new AsyncDisposableStack()
const openFleet = useFleetS3Server('memory')
let testbed: GitTestbed
let mirror: TestMirror

beforeAll(async () => {
  testbed = opened.use(await GitTestbed.open())
  const { now: _, ...options } = testbed.options()
  mirror = opened.use(await startMirror(options))
}, 60_000)
afterAll(() => opened.disposeAsync())

const print = async (at: TestMirror, ...args: string[]) => (await runAdminCommand(at, ...args)).stdout
const warm = (at: TestMirror, body: object) => requestAdmin(at, '/warm?wait=true', { method: 'POST', body })
const warmProvider = (at: TestMirror, name: string) =>
  warm(at, { providers: [{ source: `${REGISTRY_HOST}/${name}` }], platforms: [LINUX] })

test('a caller is "metadata only" in the API, the command, the console and the CSV, until it downloads', async () => {
  await testbed.origin.publish({ provider: 'acme/looked', version: '1.0.0', platforms: [LINUX] })
  const { open, cookie } = await signInToConsole(mirror, await readAdminToken(mirror))
  const readLabels = async () => {
    const pages = ['usage', 'usage?group=version', 'caller?name=127.0.0.1', `item?q=${REGISTRY_HOST}/acme/looked+1.0.0`]
    const texts = await Promise.all(pages.map(async (page) => (await open(page)).text))
    const csv = await requestAdmin(mirror, '//console/usage-csv', { token: null, headers: { cookie } })
    return [
      (await requestAdmin(mirror, '/usage')).json.items[0].isMetadataOnly,
      csv.text.includes(',"true"'),
      ...[await print(mirror, 'usage'), ...texts].map((text) => /(?<!“)metadata only/i.test(text)),
    ]
  }
  await mirror.version('acme/looked', '1.0.0')
  await expect.poll(readLabels).toEqual(Array(7).fill(true))
  expect((await open('usage?group=version')).text).toContain('1 caller (metadata only)')
  await mirror.archive('acme/looked', '1.0.0', LINUX)
  await mirror.version('acme/looked', '1.0.0')
  await expect.poll(readLabels).toEqual(Array(7).fill(false))
})

test.each([
  ['0', []],
  ['0', ['--depth=1']],
  ['2', []],
  ['2', ['--depth=1', '--branch=v1.0.0']],
])('in git protocol %s, a listing is only a use, and a clone with %j is one download', async (version, flags) => {
  const name = `counted-${version}-${flags.length}`
  await testbed.publish(name, { 'main.tf': randomBytes(50_000).toString('hex') })
  const env = { ...BASE_ENV, ...(await gitClientEnv(mirror, testbed.directory.path)) }
  const git = (...args: string[]) =>
    promisify(execFile)('git', ['-c', `protocol.version=${version}`, ...args], { env, cwd: testbed.directory.path })
  const url = `https://${REGISTRY_HOST}/git/acme/${name}.git`
  const readRow = async () => (await requestAdmin(mirror, `/repositories?q=${name}`)).json.items[0]
  const readSaved = async () => (await requestAdmin(mirror, '/stats')).json.savedBytes
  const savedBefore = await readSaved()

  await git('ls-remote', url)
  await git('ls-remote', url)
  expect(await readRow()).toMatchObject({ hits: 0, lastUsedAt: expect.any(String) })
  await git('clone', ...flags, url, `${name}-first`)
  expect([(await readRow()).hits, await readSaved()]).toEqual([1, savedBefore])
  await git('clone', ...flags, url, `${name}-second`)
  expect((await readRow()).hits).toBe(2)
  await expect.poll(readSaved).toBeGreaterThan(savedBefore + 50_000)
})

test('a last use says that it was a warm, also after a restart, until a client uses the item', async () => {
  await testbed.origin.publish({ provider: 'acme/warmed', version: '1.0.0', platforms: [LINUX] })
  publishModuleFiles(testbed.origin, 'acme/warmed/aws', '1.0.0', { 'main.tf': '# warmed' })
  await warmProvider(mirror, 'acme/warmed')
  await warm(mirror, { modules: [{ source: `${REGISTRY_HOST}/acme/warmed/aws` }] })
  await mirror.restart()
  await expect.poll(() => print(mirror, 'list')).toMatch(/acme\/warmed .*\(warm\)/)
  expect((await requestAdmin(mirror, '/modules?q=warmed')).json.items).toMatchObject([{ lastUsedBy: 'warm' }])
  expect(await print(mirror, 'show', `${REGISTRY_HOST}/acme/warmed`, '1.0.0')).toMatch(/last used.*, by a warm/)
  await mirror.archive('acme/warmed', '1.0.0', LINUX)
  expect(await print(mirror, 'list')).not.toMatch(/acme\/warmed .*\(warm\)/)
})

test("in a fleet, a warm at one replica is labeled at the other, until that one's client uses the item", async () => {
  await using fleet = await openFleet()
  const [first, second] = [await fleet.start(), await fleet.start()]
  await fleet.origin.publish({ provider: 'acme/shared', version: '1.0.0', platforms: [LINUX] })
  await warmProvider(first, 'acme/shared')
  // A replica reports its uses when it stops.
  await first.restart()
  await expect.poll(() => print(second, 'list', '--fleet'), { timeout: 20_000 }).toMatch(/acme\/shared .*\(warm\)/)
  await second.archive('acme/shared', '1.0.0', LINUX)
  await second.restart()
  await expect.poll(() => print(first, 'list'), { timeout: 20_000 }).toMatch(/acme\/shared (?!.*\(warm\))/)
}, 60_000)
