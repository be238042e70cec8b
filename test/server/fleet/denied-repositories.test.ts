import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { GitTestbed, getGitItemName } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { useFleetS3Server } from './fleet.suite.ts'

const TINY = { archives: { maxSize: '1kB' } }

const openFleet = useFleetS3Server('memory')
let testbed: GitTestbed

/** Updates a repository. With a `status`, that is the host's response. */
async function update(mirror: TestMirror, name: string, status?: number): Promise<void> {
  using _fault = status === undefined ? undefined : testbed.origin.fault({ kind: 'git' }, { status })
  await requestAdmin(mirror, '/warm?wait=true', { method: 'POST', body: { modules: [getGitItemName(name)] } })
}

async function listRepositories(mirror: TestMirror, query = ''): Promise<string[]> {
  const { items } = (await requestAdmin(mirror, `/repositories${query}`)).json
  return items.map(({ item }: { item: string }) => item.split('/').at(-1))
}

describe.skipIf(findGitHttpBackend() === undefined)('a repository that its host denies', () => {
  beforeEach(async () => {
    testbed = await GitTestbed.open()
  })
  afterEach(() => testbed[Symbol.asyncDispose]())

  test('is kept until an update succeeds, through an outage and a restart, and fires the alert', async () => {
    await using mirror = await startMirror(testbed.options())
    // The last ones are evicted last, so the others have been considered by then.
    const histories = { a401: [401], b403: [403], c404: [404, 503], back: [404, undefined], down: [503] }
    for (const [name, statuses] of Object.entries(histories)) {
      await testbed.publish(name)
      for (const status of [undefined, ...statuses]) await update(mirror, name, status)
    }
    await mirror.stop()
    await rm(join(mirror.dataDir, 'metadata'), { recursive: true })
    await using tiny = await startMirror({ ...testbed.options(TINY), directory: mirror.directory })
    await expect.poll(() => listRepositories(tiny)).toEqual(['a401', 'b403', 'c404'])
    await expect.poll(async () => (await requestAdmin(tiny, '/stats')).json.isFullOfPins).toBe(true)
  })

  test('is kept too if the host denies only a release tag, by moving or deleting it', async () => {
    await using mirror = await startMirror(testbed.options())
    const refresh = (name: string, body = {}) =>
      requestAdmin(mirror, '/refresh', { method: 'POST', body: { address: getGitItemName(name), ...body } })
    for (const [name, option] of Object.entries({ deleted: '--delete', moved: '--force', accepted: '--force' })) {
      const repository = await testbed.publish(name)
      await update(mirror, name)
      await repository.commit({ 'main.tf': '# again' })
      repository.git('tag', option, 'v1.0.0')
      await refresh(name)
    }
    await refresh('accepted', { version: 'v1.0.0', accept: true })
    await mirror.stop()
    await using tiny = await startMirror({ ...testbed.options(TINY), directory: mirror.directory })
    await expect.poll(() => listRepositories(tiny)).toEqual(['deleted', 'moved'])
  })

  test('is kept after a 404 that 2.0 has noticed', async () => {
    await using mirror = await startMirror(testbed.options())
    for (const name of ['gone', 'other']) await testbed.publish(name)
    for (const [name, status] of [['gone'], ['gone', 404], ['other']] as const) await update(mirror, name, status)
    await mirror.stop()
    await rm(join(mirror.dataDir, 'records/only-copies'), { recursive: true, force: true })
    await using tiny = await startMirror({ ...testbed.options(TINY), directory: mirror.directory })
    await expect.poll(() => listRepositories(tiny)).toEqual(['gone'])
  })

  test('stays in the bucket with its latest commit, until an update at any online replica succeeds', async () => {
    await using fleet = await openFleet()
    const [first, second] = [await fleet.start(testbed.options()), await fleet.start(testbed.options())]
    const gone = await testbed.publish('gone')
    await update(first, 'gone')
    // After a client's update, a recent bundle stays as it is.
    await gone.commit({ 'main.tf': '# latest' })
    testbed.expire()
    await testbed.clone(first, 'gone')
    await testbed.publish('back')
    await update(first, 'back')
    for (const name of ['gone', 'back']) await update(first, name, 404)
    await first[Symbol.asyncDispose]()
    await update(second, 'back')
    const sealed = await fleet.start(testbed.options({ mode: 'sealed' }))
    await update(sealed, 'gone')
    for (const replica of [second, sealed]) await replica[Symbol.asyncDispose]()

    const cleaner = await fleet.start({ ...testbed.options(), shared: { maxSize: '1B', syncEvery: '20ms' } })
    await expect.poll(() => listRepositories(cleaner, '?scope=fleet')).toEqual(['gone'])
    testbed.origin.fault({ kind: 'git' }, { status: 404 })
    expect(await testbed.clone(cleaner, 'gone')).toBe('# latest')
  })

  test("leaves a replica's disk only if the bucket has it", async () => {
    await using fleet = await openFleet()
    const directory = testbed.directory.path
    const replica = await fleet.start({ ...testbed.options(), directory })
    for (const name of ['lost', 'saved']) {
      await testbed.publish(name, { 'main.tf': `# ${name}` })
      for (const status of [undefined, 404]) await update(replica, name, status)
      await replica.restart()
      if (name === 'lost') for (const blob of await fleet.objects('blobs/')) await fleet.bucket.delete(blob)
    }
    await replica[Symbol.asyncDispose]()
    const tiny = await fleet.start({ ...testbed.options(TINY), directory })
    await expect.poll(() => listRepositories(tiny)).toEqual(['lost'])
  })
})
