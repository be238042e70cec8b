import { execFileSync } from 'node:child_process'
import { globSync, readFileSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { basename, join, relative } from 'node:path'
import { Readable } from 'node:stream'
import { describe, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { GitTestbed } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { repetitions } from '../../repetitions.ts'
import { expectAdminSuccess, listLocallyCachedItems, waitForFinishedJob } from '../fleet/fleet-client.ts'
import { LINUX_PLATFORM, NET_MODULE, publishNetModule, TestFleet, WIDGET_PROVIDER } from '../fleet/fleet-fixture.ts'
import { createMemoryS3 } from '../fleet/memory-s3.ts'
import { startLoopbackHttpServer, TEST_BUCKET_NAME } from '../fleet/s3-server.ts'
import {
  RECORDED_GIT_FILE_CONTENT,
  RECORDED_RELEASES_DIRECTORY,
  type RecordedMirrorRelease,
  snapshotServedContent,
} from './recording.ts'

/** Each recording is opened at a later date, so that nothing in it can expire unnoticed. */
const YEARS_LATER = [...repetitions(0), 20]
const YEAR_MS = 365 * 86_400_000

const cases = globSync('*.json', { cwd: RECORDED_RELEASES_DIRECTORY }).flatMap((file) => {
  const recording: RecordedMirrorRelease = JSON.parse(readFileSync(join(RECORDED_RELEASES_DIRECTORY, file), 'utf8'))
  return YEARS_LATER.map((years) => ({ release: basename(file, '.json'), years, recording }))
})

describe.each(cases)(
  'data written by release $release, opened $years years from now',
  ({ release, years, recording }) => {
    const now = (): number => Date.now() + years * YEAR_MS
    const hasGit = recording.hasGit && hasPrograms('git')

    /** Unpacks the recording into the directory of a new stage, whose origin has published nothing. */
    async function openTestbed(): Promise<GitTestbed> {
      const testbed = await GitTestbed.open()
      execFileSync('tar', ['--no-same-owner', '-xzf', join(RECORDED_RELEASES_DIRECTORY, `${release}.tar.gz`)], {
        cwd: testbed.directory.path,
      })
      return testbed
    }

    function optionsFor(testbed: GitTestbed, mode: 'online' | 'sealed') {
      return { ...testbed.options({ mode, ...(hasGit ? {} : { git: undefined }) }), now }
    }

    async function expectGitTag(testbed: GitTestbed, mirror: TestMirror): Promise<void> {
      if (hasGit) expect(await testbed.clone(mirror, 'net', 'v1.0.0')).toBe(RECORDED_GIT_FILE_CONTENT)
    }

    test("a sealed mirror serves, lists and verifies an older release's data directory", async () => {
      await using testbed = await openTestbed()
      await using mirror = await startMirror({ ...optionsFor(testbed, 'sealed'), directory: testbed.directory.path })
      expect(await snapshotServedContent(mirror)).toEqual(recording.data)
      await expectGitTag(testbed, mirror)
      expect(await listLocallyCachedItems(mirror)).toEqual([
        `${WIDGET_PROVIDER} 1.0.0 ${LINUX_PLATFORM}`,
        `${NET_MODULE} 1.0.0`,
      ])
      const verified = await waitForFinishedJob(mirror, (await expectAdminSuccess(mirror, 'POST /verify', {})).id)
      expect(verified.progress.total).toBeGreaterThanOrEqual(2)
      expect(verified).toMatchObject({ state: 'done', outcomes: { done: verified.progress.total } })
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
      await using mirror = await startMirror({ ...optionsFor(testbed, 'online'), directory: testbed.directory.path })
      const body = { address: `${REGISTRY_HOST}/${WIDGET_PROVIDER}`, version: '1.0.0' }
      expect((await requestAdmin(mirror, '/refresh', { method: 'POST', body })).json.code).toBe('ACCEPT_REQUIRED')
      expect(await snapshotServedContent(mirror)).toEqual(recording.data)
      await expectGitTag(testbed, mirror)
    })

    if (recording.bucket === undefined) return

    test('a new sealed replica serves a bucket written by an older release', async () => {
      await using testbed = await openTestbed()
      const objects = createMemoryS3(TEST_BUCKET_NAME)
      // A fleet takes its time from the S3 server.
      await using s3 = await startLoopbackHttpServer((request, response) => {
        objects(request, response.setHeader('date', new Date(now()).toUTCString()))
      })
      await using fleet = await TestFleet.open(s3)
      const directory = join(testbed.directory.path, 'bucket')
      for (const entry of await readdir(directory, { recursive: true, withFileTypes: true })) {
        if (!entry.isFile()) continue
        const file = join(entry.parentPath, entry.name)
        const bytes = await readFile(file)
        await fleet.bucket.upload(relative(directory, file), { size: bytes.length, read: () => Readable.from([bytes]) })
      }
      const replica = await fleet.start(optionsFor(testbed, 'sealed'))
      await expect.poll(() => snapshotServedContent(replica)).toEqual(recording.bucket)
      await expectGitTag(testbed, replica)
    })
  },
)
