import { appendFile, chmod } from 'node:fs/promises'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { getBlobFilePath, sha256 } from '../../fixtures/cached-archive.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { TestFleet } from '../fleet/fleet-fixture.ts'
import { startS3Server } from '../fleet/s3-server.ts'
import { signInToConsole } from './console-client.ts'

const WIDGET = `${REGISTRY_HOST}/acme/widget`
const NET = `${REGISTRY_HOST}/acme/net/aws`
const PLATFORMS = ['linux_arm', 'linux_arm64']

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: InProcessTestMirror

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  const versions = ['1.0.1', '1.0.10']
  for (const version of versions) {
    await origin.publish({ provider: 'acme/widget', version, platforms: PLATFORMS })
    publishModuleFiles(origin, 'acme/net/aws', version, { 'main.tf': `# ${version}` })
  }
  mirror = opened.use(await startMirror({ origin }))
  const items = versions.flatMap((version) => [`${WIDGET}@${version}`, `${NET}@${version}`])
  expect((await runAdminCommand(mirror, 'warm', ...items, `--platform=${PLATFORMS}`)).code).toBe(0)
}, 120_000)
afterAll(() => opened.disposeAsync())

const signIn = async (at: TestMirror = mirror) => await signInToConsole(at, await readAdminToken(at))

async function damageArchive(): Promise<void> {
  const file = getBlobFilePath(mirror, sha256((await mirror.archive(WIDGET, '1.0.1', 'linux_arm')).body))
  await chmod(file, 0o600)
  await appendFile(file, 'x')
}

/** Returns the job, as the API and its page show it. */
async function verifyInConsole(q: string) {
  const operator = await signIn()
  const { location = '' } = (await operator.post('verify', { q })).headers
  const id = location.slice('job?id='.length)
  await requestAdmin(mirror, `/jobs/${id}/events`)
  return { id, job: (await requestAdmin(mirror, `/jobs/${id}`)).json, page: (await operator.open(location)).text }
}

test.each([
  [`${NET} 1.0.1`, 1],
  [`${NET} 1.0.10`, 1],
  [`${WIDGET} 1.0.1`, 2],
  [`${WIDGET} 1.0.10`, 2],
])('a verification of %s reads that version alone', async (name, count) => {
  expect((await (await signIn()).open(`verify?q=${encodeURIComponent(name)}`)).text).toContain(`Reads ${count} archive`)
  const { job, page } = await verifyInConsole(name)
  expect(job).toMatchObject({ items: [{ item: name }], archives: { intact: count, repaired: 0 } })
  expect(page).toContain(`Succeeded ${count} intact`)
  expect((await runAdminCommand(mirror, 'verify', name)).stdout).toContain(`: ${count} intact; `)
})

test('a verification of one platform does not read a platform with a longer name', async () => {
  expect((await runAdminCommand(mirror, 'verify', WIDGET, '1.0.1', 'linux_arm')).stdout).toContain(': 1 intact; ')
})

test('the console, the API and the command count a repaired archive once, also after a restart', async () => {
  await damageArchive()
  const { id, job, page } = await verifyInConsole(WIDGET)
  expect(job.archives).toEqual({ intact: 3, repaired: 1 })
  expect(page).toMatch(/Succeeded 3 intact, 1 repaired.*linux_arm Repaired/)
  await mirror.restart()
  expect((await runAdminCommand(mirror, 'jobs', 'show', id)).stdout).toContain('3 intact, 1 repaired')
})

test('an archive that is not repaired counts as one failure, and its job is listed as failed', async () => {
  await damageArchive()
  const { code, stdout } = await runAdminCommand(mirror, 'verify', WIDGET, '--no-repair')
  expect([code, stdout]).toEqual([1, expect.stringContaining(': 3 intact, 1 failed; ')])
  const { items } = JSON.parse((await runAdminCommand(mirror, 'jobs', '--failed', '--json')).stdout)
  expect(items).toMatchObject([{ kind: 'verify', succeeded: false }])
  const { text } = await (await signIn()).open('jobs?result=failed')
  expect(text).toContain('Failed 3 intact, 1 failed')
  expect(text).not.toContain('Succeeded')
})

test('the list of jobs, and the page of a job that is gone, say which jobs are kept', async () => {
  const operator = await signIn()
  for (const page of ['jobs', 'job?id=000000001-aaaa'])
    expect((await operator.open(page)).text).toContain('the last 200 finished jobs are kept, for up to 30 days')
})

test('only a mirror that can fetch promises to fetch damaged files again', async () => {
  const preview = async (at: TestMirror) => (await (await signIn(at)).open(`verify?q=${NET}`)).text
  expect(await preview(mirror)).toContain('Fetches damaged files again')
  await mirror.stop()
  await using sealed = await startMirror({ origin, directory: mirror.directory, config: { mode: 'sealed' } })
  expect(await preview(sealed)).toContain('cannot fetch damaged files again')
})

test("a replica offers to verify only its own copies, not the bucket's", async () => {
  await using server = await startS3Server('memory')
  await using fleet = await TestFleet.open(server)
  await fleet.origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: ['linux_amd64'] })
  const [withCopy, without] = [await fleet.start(), await fleet.start()]
  await runAdminCommand(withCopy, 'warm', WIDGET)
  expect((await (await signIn(withCopy)).open(`verify?q=${WIDGET}`)).text).toContain('Reads 1 archive')
  const operator = await signIn(without)
  const { text, html } = await operator.open(`verify?q=${WIDGET}`)
  expect(text).toContain('has no copy to verify')
  expect(html).not.toContain('>Verify</button>')
  expect((await operator.post('verify', { q: WIDGET })).text).toContain('verifies only its own copies')
})
