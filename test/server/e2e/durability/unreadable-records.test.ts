import { mkdir, rename, rm, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { BlobStore } from '../../../../src/server/store/blob-store.ts'
import { freePort } from '../../../fixtures/free-port.ts'
import { GitTestbed, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { runDoctorCheck } from '../../../fixtures/mirror-doctor.ts'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'

const CAUSE = /Cannot read \S+acme\/broken\/versions\/1\.0\.0\S*: EISDIR/

let testbed: GitTestbed

beforeAll(async () => {
  testbed = await GitTestbed.open()
  for (const name of ['broken', 'a', 'b', 'c'])
    await testbed.origin.publish({ provider: `acme/${name}`, version: '1.0.0', archiveBytes: 1_000_000 })
})
afterAll(() => testbed[Symbol.asyncDispose]())

const download = (mirror: TestMirror, name: string) => mirror.archive(`acme/${name}`, '1.0.0', 'linux_amd64')

/** Puts a directory in the place of a record, which not even root can read. Returns the function that undoes this. */
async function restartWithUnreadableRecord(mirror: InProcessTestMirror, { hasSnapshot }: { hasSnapshot: boolean }) {
  for (const name of ['broken', 'a']) await download(mirror, name)
  await mirror.stop()
  const versions = join(mirror.dataDir, 'records/providers', REGISTRY_HOST, 'acme/broken/versions')
  const record = join(versions, '1.0.0/release.json')
  const aside = testbed.newPath()
  await rename(record, aside)
  await mkdir(record)
  if (!hasSnapshot) await rm(join(mirror.dataDir, 'inventory.ndjson'))
  await mirror.start()
  return async () => {
    await rmdir(record)
    await rename(aside, record)
  }
}

async function expectCause(mirror: TestMirror, args: string[], expectedCode: number): Promise<void> {
  const { code, stdout, stderr } = await runAdminCommand(mirror, ...args)
  expect([args, code, stdout + stderr]).toEqual([args, expectedCode, expect.stringMatching(CAUSE)])
  expect(stderr).not.toContain('reverse proxy')
}

test('commands and doctor name an unreadable record, and work as soon as it can be read', async () => {
  await using mirror = await startMirror(testbed.options({ admin: { listen: { port: await freePort() } } }))
  const repair = await restartWithUnreadableRecord(mirror, { hasSnapshot: true })
  await expectCause(mirror, ['verify'], 1)
  await expectCause(mirror, ['purge', '--unpinned', '--yes'], 1)
  await expectCause(mirror, ['export', testbed.newPath()], 1)
  await expectCause(mirror, ['export', testbed.newPath(), `${REGISTRY_HOST}/acme/a`], 1)
  await expectCause(mirror, ['export', testbed.newPath(), `${REGISTRY_HOST}/acme/a`, '--no-strict'], 0)
  await expectCause(mirror, ['stats'], 0)
  expect(await runDoctorCheck(mirror.directory, 'cache')).toMatch(new RegExp(`^warning: .*${CAUSE.source}`))

  await repair()
  expect(await runAdminCommand(mirror, 'verify')).toMatchObject({ code: 0 })
  expect(await runDoctorCheck(mirror.directory, 'cache')).toBe('')
  expect((await download(mirror, 'broken')).headers['terramirror-cache']).toBe('hit')
})

test('without a snapshot, a full cache names an unreadable record, and evicts nothing until it can be read', async () => {
  await using mirror = await startMirror(testbed.options({ archives: { maxSize: '2500kB' } }))
  const repair = await restartWithUnreadableRecord(mirror, { hasSnapshot: false })
  await expectCause(mirror, ['list'], 1)
  expect((await runAdminCommand(mirror, 'origins')).stdout).toContain('counting')
  await expectCause(mirror, ['export', testbed.newPath()], 1)
  await download(mirror, 'b')
  const rejected = await download(mirror, 'c')
  expect([rejected.status, rejected.json().error]).toEqual([507, expect.stringMatching(CAUSE)])

  await repair()
  expect((await download(mirror, 'broken')).headers['terramirror-cache']).toBe('hit')
  expect(await runAdminCommand(mirror, 'list')).toMatchObject({ code: 0 })
  expect((await runAdminCommand(mirror, 'origins')).stdout).not.toContain('counting')
  expect((await download(mirror, 'c')).status).toBe(200)
})

test('the size of the cache has no metric until it is measured', async () => {
  const listing = Promise.withResolvers<void>()
  const wrapBlobs = (blobs: BlobStore): BlobStore => {
    const list = blobs.list.bind(blobs)
    blobs.list = async function* (prefix) {
      await listing.promise
      yield* list(prefix)
    }
    return blobs
  }
  await using mirror = await startMirror({ ...testbed.options({}), wrapBlobs })
  const before = await mirror.metrics()
  listing.resolve()
  expect(before).not.toMatch(/^terramirror_cache_bytes /m)
  await expect.poll(() => mirror.metrics()).toMatch(/^terramirror_cache_bytes 0$/m)
})
