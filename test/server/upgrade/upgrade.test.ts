import { execFileSync } from 'node:child_process'
import { globSync, readFileSync } from 'node:fs'
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { basename, join, relative } from 'node:path'
import { describe, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { formatModuleCalls, providerAndModuleHostBlock } from '../../fixtures/module-client.ts'
import { CURRENT_PLATFORM, createWorkspace, terraformAvailable } from '../../fixtures/terraform-cli.ts'
import { hasPrograms, prefers } from '../../prerequisites.ts'
import { repetitions } from '../../repetitions.ts'
import { expectAdminSuccess, listLocallyCachedItems, waitForFinishedJob } from '../fleet/fleet-client.ts'
import { LINUX_PLATFORM, NET_MODULE, publishNetModule, TestFleet, WIDGET_PROVIDER } from '../fleet/fleet-fixture.ts'
import { createMemoryS3 } from '../fleet/memory-s3.ts'
import { startLoopbackHttpServer, TEST_BUCKET_NAME } from '../fleet/s3-server.ts'
import { IN_HOUSE_HOST, IN_HOUSE_MODULE, IN_HOUSE_PROVIDER } from '../in-house/in-house-fixture.ts'
import {
  IN_HOUSE_ORIGINS,
  PUBLIC_MODULE,
  PUBLIC_PROVIDER,
  RECORDED_EXPORTS,
  RECORDED_GIT_FILE_CONTENT,
  RECORDED_RELEASES_DIRECTORY,
  type RecordedMirrorRelease,
  snapshotInHouseContent,
  snapshotPinSets,
  snapshotServedContent,
} from './recording.ts'

/** Each recording is opened at a later date, so that nothing in it can expire unnoticed. */
const YEARS_LATER = [...repetitions(0), 20]
const YEAR_MS = 365 * 86_400_000

/** The recorded providers exist for one platform. */
const CAN_INSTALL = terraformAvailable() !== undefined && prefers(LINUX_PLATFORM, CURRENT_PLATFORM === LINUX_PLATFORM)

const cases = globSync('*.json', { cwd: RECORDED_RELEASES_DIRECTORY }).flatMap((file) => {
  const recording: RecordedMirrorRelease = JSON.parse(readFileSync(join(RECORDED_RELEASES_DIRECTORY, file), 'utf8'))
  return YEARS_LATER.map((years) => ({ release: basename(file, '.json'), years, recording }))
})

describe.each(cases)(
  'data written by release $release, opened $years years from now',
  ({ release, years, recording }) => {
    const now = (): number => Date.now() + years * YEAR_MS
    const { irreplaceable } = recording
    const hasGit = recording.hasGit && hasPrograms('git')
    const inHouseOrigins = irreplaceable ? IN_HOUSE_ORIGINS : {}

    /** Unpacks the recording into the directory of a new testbed, whose origin has published nothing. */
    async function openTestbed(): Promise<GitTestbed> {
      const testbed = await GitTestbed.open()
      execFileSync('tar', ['--no-same-owner', '-xzf', join(RECORDED_RELEASES_DIRECTORY, `${release}.tar.gz`)], {
        cwd: testbed.directory.path,
      })
      return testbed
    }

    function optionsFor(testbed: GitTestbed, mode: 'online' | 'sealed', origins: object = inHouseOrigins) {
      return { ...testbed.options({ mode, origins, ...(hasGit ? {} : { git: undefined }) }), now }
    }

    function openDataDirectory(testbed: GitTestbed, mode: 'online' | 'sealed' = 'sealed'): Promise<TestMirror> {
      return startMirror({ ...optionsFor(testbed, mode), directory: testbed.directory.path })
    }

    function startS3() {
      const objects = createMemoryS3(TEST_BUCKET_NAME)
      // A fleet takes its time from the S3 server.
      return startLoopbackHttpServer((request, response) => {
        objects(request, response.setHeader('date', new Date(now()).toUTCString()))
      })
    }

    /** Uploads the recorded bucket, and starts a sealed replica that has nothing on its disk. */
    async function openBucket(testbed: GitTestbed, fleet: TestFleet): Promise<TestMirror> {
      for (const [name, bytes] of await readRecordedObjects(testbed)) await fleet.overwrite(name, bytes)
      const directory = testbed.newPath()
      await mkdir(join(directory, 'in-house'), { recursive: true })
      return await fleet.start({ ...optionsFor(testbed, 'sealed'), directory })
    }

    async function expectGitTag(testbed: GitTestbed, mirror: TestMirror): Promise<void> {
      if (hasGit) expect(await testbed.clone(mirror, 'net', 'v1.0.0')).toBe(RECORDED_GIT_FILE_CONTENT)
    }

    test("a sealed mirror serves, lists and verifies an older release's data directory", async () => {
      await using testbed = await openTestbed()
      await using mirror = await openDataDirectory(testbed)
      expect(await snapshotServedContent(mirror)).toEqual(recording.data)
      await expectGitTag(testbed, mirror)
      const inHouseItems = [`${IN_HOUSE_PROVIDER} 1.0.0 ${LINUX_PLATFORM}`, `${IN_HOUSE_MODULE} 1.0.0`]
      const items = [
        `${WIDGET_PROVIDER} 1.0.0 ${LINUX_PLATFORM}`,
        `${NET_MODULE} 1.0.0`,
        ...(irreplaceable ? inHouseItems : []),
      ]
      expect((await listLocallyCachedItems(mirror)).sort()).toEqual(items.sort())
      await expectCacheVerifies(mirror)
    })

    test('versions cached by an older release stay frozen when the origin republishes them', async () => {
      await using testbed = await openTestbed()
      await testbed.origin.publish({
        provider: WIDGET_PROVIDER,
        version: '1.0.0',
        platforms: [LINUX_PLATFORM],
        archiveBytes: 5_000,
      })
      publishNetModule(testbed.origin, '1.0.0', '# replaced')
      if (hasGit) await testbed.publish('net', { 'main.tf': '# replaced' })
      await using mirror = await openDataDirectory(testbed, 'online')
      const body = { address: PUBLIC_PROVIDER, version: '1.0.0' }
      expect((await requestAdmin(mirror, '/refresh', { method: 'POST', body })).json.code).toBe('ACCEPT_REQUIRED')
      expect(await snapshotServedContent(mirror)).toEqual(recording.data)
      await expectGitTag(testbed, mirror)
    })

    if (recording.bucket === undefined) return

    test('a new sealed replica serves a bucket written by an older release', async () => {
      await using testbed = await openTestbed()
      await using s3 = await startS3()
      await using fleet = await TestFleet.open(s3)
      const replica = await openBucket(testbed, fleet)
      await expect.poll(() => snapshotServedContent(replica)).toEqual(recording.bucket)
      await expectGitTag(testbed, replica)
    })

    if (irreplaceable === undefined) return

    test('the pin sets of a data directory are unchanged, and still prevent a purge', async () => {
      await using testbed = await openTestbed()
      await using mirror = await openDataDirectory(testbed)
      expect(await snapshotPinSets(mirror)).toMatchObject(irreplaceable.data.pinSets)
      await expectPinsPreventPurge(mirror)
    })

    test('the audit log has every recorded entry, reports no loss, and continues after them', async () => {
      await using testbed = await openTestbed()
      await using mirror = await openDataDirectory(testbed)
      await expectAdminSuccess(mirror, 'PUT /pins/later', { items: [PUBLIC_PROVIDER] })
      const { items, coverage } = await expectAdminSuccess(mirror, 'GET /audit')
      expect(items.toReversed().slice(0, irreplaceable.audit.length)).toMatchObject(irreplaceable.audit)
      expect(items[0]).toMatchObject({ action: 'pin', target: 'later' })
      expect(coverage).toMatchObject({ mayHaveDropped: false, hasDamagedLines: false })
    })

    test('in-house versions keep their files and their signing key, even without the cache', async () => {
      await using testbed = await openTestbed()
      {
        await using mirror = await openDataDirectory(testbed)
        expect(await snapshotInHouseContent(mirror)).toEqual(irreplaceable.data.inHouse)
      }
      const dataDir = join(testbed.directory.path, 'data')
      for (const name of ['blobs', 'records', 'metadata', 'inventory.ndjson'])
        await rm(join(dataDir, name), { recursive: true })
      await using mirror = await openDataDirectory(testbed)
      // The mirror signs again, and a signature contains its time.
      const expected = { ...irreplaceable.data.inHouse, signature: expect.any(String) }
      expect(await snapshotInHouseContent(mirror)).toEqual(expected)
    })

    test('a bucket keeps its pin sets, its in-house versions and its audit entries', async () => {
      await using testbed = await openTestbed()
      await using s3 = await startS3()
      await using fleet = await TestFleet.open(s3)
      const replica = await openBucket(testbed, fleet)
      await expect.poll(() => snapshotPinSets(replica)).toMatchObject(irreplaceable.bucket.pinSets)
      await expectPinsPreventPurge(replica)
      await expect.poll(() => snapshotInHouseContent(replica)).toEqual(irreplaceable.bucket.inHouse)
      // This job also deletes the objects that look unused.
      await expectCacheVerifies(replica)
      const onlyCopies = [...(await readRecordedObjects(testbed))].filter(([name]) =>
        /^(?:audit|published)\//.test(name),
      )
      expect(onlyCopies.map(([name]) => name)).toContainEqual(expect.stringMatching(/^audit\//))
      for (const [name, bytes] of onlyCopies) expect(await fleet.read(name), name).toBe(bytes.toString())
    })

    describe.runIf(hasGit)('exports', () => {
      const modules = [getGitItemName('net'), `${PUBLIC_MODULE} 1.0.0`, `${IN_HOUSE_MODULE} 1.0.0`]
      const providers = [PUBLIC_PROVIDER, IN_HOUSE_PROVIDER].map((address) => `${address} 1.0.0 ${LINUX_PLATFORM}`)
      const airGapOptions = (testbed: GitTestbed) => optionsFor(testbed, 'sealed', { [IN_HOUSE_HOST]: {} })

      async function importInOrder(testbed: GitTestbed, mirror: TestMirror): Promise<void> {
        expect(await importExport(mirror, join(testbed.directory.path, RECORDED_EXPORTS.full))).toEqual(providers)
        expect(await importExport(mirror, join(testbed.directory.path, RECORDED_EXPORTS.incremental))).toEqual(modules)
      }

      const expectExportedContent = async (testbed: GitTestbed, mirror: TestMirror): Promise<void> => {
        await expect.poll(() => snapshotServedContent(mirror)).toEqual({ ...recording.data, pins: [] })
        expect(await snapshotInHouseContent(mirror)).toEqual(irreplaceable.data.inHouse)
        await expectGitTag(testbed, mirror)
      }

      test('the full and the incremental export import in order, and a client installs from them', async () => {
        await using testbed = await openTestbed()
        await using mirror = await startMirror(airGapOptions(testbed))
        await importInOrder(testbed, mirror)
        await expectExportedContent(testbed, mirror)
        if (CAN_INSTALL) await expectClientInstalls(mirror)
      })

      test('both exports import into a bucket, from which another replica serves them', async () => {
        await using testbed = await openTestbed()
        await using s3 = await startS3()
        await using fleet = await TestFleet.open(s3)
        await importInOrder(testbed, await fleet.start(airGapOptions(testbed)))
        await expectExportedContent(testbed, await fleet.start(airGapOptions(testbed)))
      })

      test('an export after the recorded incremental export has only what is new', async () => {
        await using testbed = await openTestbed()
        await using online = await openDataDirectory(testbed, 'online')
        await testbed.origin.publish({ provider: 'acme/later', version: '1.0.0', platforms: [LINUX_PLATFORM] })
        await online.archive('acme/later', '1.0.0', LINUX_PLATFORM)
        const [next, previous] = [testbed.newPath(), join(testbed.directory.path, RECORDED_EXPORTS.incremental)]
        const exported = await runAdminCommand(online, 'export', next, '--after', previous, '--strict')
        expect(exported.code, exported.stderr).toBe(0)
        await using sealed = await startMirror(airGapOptions(testbed))
        await importInOrder(testbed, sealed)
        expect(await importExport(sealed, next)).toEqual([`${REGISTRY_HOST}/acme/later 1.0.0 ${LINUX_PLATFORM}`])
      })
    })
  },
)

async function readRecordedObjects(testbed: GitTestbed): Promise<Map<string, Buffer>> {
  const directory = join(testbed.directory.path, 'bucket')
  const objects = new Map<string, Buffer>()
  for (const entry of await readdir(directory, { recursive: true, withFileTypes: true })) {
    const file = join(entry.parentPath, entry.name)
    if (entry.isFile()) objects.set(relative(directory, file), await readFile(file))
  }
  return objects
}

async function expectCacheVerifies(mirror: TestMirror): Promise<void> {
  const verified = await waitForFinishedJob(mirror, (await expectAdminSuccess(mirror, 'POST /verify', {})).id)
  expect(verified.progress.total).toBeGreaterThanOrEqual(2)
  expect(verified).toMatchObject({ state: 'done', outcomes: { done: verified.progress.total } })
}

async function expectPinsPreventPurge(mirror: TestMirror): Promise<void> {
  for (const address of [PUBLIC_PROVIDER, PUBLIC_MODULE]) {
    const { code, stdout, stderr } = await runAdminCommand(mirror, 'purge', address, '1.0.0', '--yes')
    expect([code, stdout + stderr]).toEqual([1, expect.stringContaining('pinned')])
  }
}

/** Returns the sorted names of the imported items. */
async function importExport(mirror: TestMirror, file: string): Promise<string[]> {
  const { code, stdout, stderr } = await runAdminCommand(mirror, 'import', file, '--strict', '--json')
  expect(code, stdout + stderr).toBe(0)
  const items: { item: string }[] = JSON.parse(stdout).items
  return items.map(({ item }) => item).sort()
}

/** With host blocks, the client verifies the recorded signatures itself. */
async function expectClientInstalls(mirror: TestMirror): Promise<void> {
  await using workspace = await createWorkspace({
    providers: { widget: { source: PUBLIC_PROVIDER }, tool: { source: IN_HOUSE_PROVIDER } },
    cliConfig: providerAndModuleHostBlock(mirror.url) + providerAndModuleHostBlock(mirror.url, IN_HOUSE_HOST),
    caPem: mirror.caPem,
  })
  const calls = { net: { source: PUBLIC_MODULE }, network: { source: IN_HOUSE_MODULE } }
  await writeFile(join(workspace.dir, 'modules.tf'), formatModuleCalls(calls))
  const { code, output } = await workspace.run(['init'])
  expect(code, output).toBe(0)
}
