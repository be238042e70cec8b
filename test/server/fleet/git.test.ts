import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import type { TestGitRepository } from '../../fixtures/git-source-fixture.ts'
import { GitTestbed, getGitItemName, moveReleaseTag, runAdminCommand } from '../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { signInToConsole } from '../ui/console-client.ts'
import { fetchHtmlPage } from '../ui/visit.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import { expectAdminSuccess, publishWidgetProvider, waitForFinishedJob } from './fleet-client.ts'
import { NET_MODULE, publishNetModule, type TestFleet, type TestReplica, WIDGET_PROVIDER } from './fleet-fixture.ts'

const ITEM = getGitItemName('net')
const RECORD = `git/${REGISTRY_HOST}/git/acme/net.json`
const SEALED = { mode: 'sealed' }

const openFleet = useFleetS3Server('memory')
let fleet: TestFleet
let testbed: GitTestbed
let repository: TestGitRepository

function start(config = {}): Promise<TestReplica> {
  return fleet.start(testbed.options(config))
}

/** What a client gets for a tag after the replica has looked for changes; or the error. */
function clone(replica: TestMirror, tag = 'v1.0.0'): Promise<string> {
  testbed.expire()
  return testbed.clone(replica, 'net', tag).catch(String)
}

async function run(replica: TestMirror, ...args: string[]): Promise<void> {
  const { code, stdout, stderr } = await runAdminCommand(replica, ...args)
  expect(code, stdout + stderr).toBe(0)
}

describe.skipIf(findGitHttpBackend() === undefined)('git repositories in a fleet', () => {
  beforeEach(async () => {
    fleet = await openFleet()
    testbed = await GitTestbed.open()
    repository = await testbed.publish('net')
  })
  afterEach(async () => {
    await fleet[Symbol.asyncDispose]()
    await testbed[Symbol.asyncDispose]()
  })

  test('a replica without a clone lists and exports a repository, and the size limit evicts it', async () => {
    const [holder, empty] = await Promise.all([start(), start(SEALED)])
    await clone(holder)
    const listed = async () => (await requestAdmin(empty, '/repositories?scope=fleet')).json.items
    await expect.poll(listed).toMatchObject([{ item: ITEM, releaseTags: 1 }])
    expect((await runAdminCommand(empty, 'export', `${empty.directory}/git.tar`, ITEM)).stdout).toContain(
      'exported 1 item',
    )
    await run(holder, 'import', `${empty.directory}/git.tar`)
    await fleet.start({ ...testbed.options(), shared: { maxSize: '1B', syncEvery: '20ms' } })
    await expect.poll(() => fleet.objects('blobs/')).toEqual([])
    await expect.poll(listed).toEqual([])
  })

  test('a replica without a clone sees that an import counts as a use of a repository, and can purge it', async () => {
    const [holder, empty] = await Promise.all([start(), start(SEALED)])
    const purge = async (dryRun: boolean) =>
      (await requestAdmin(empty, '/purge', { method: 'POST', body: { prefix: ITEM, dryRun } })).json
    await run(holder, 'warm', ITEM)
    await run(holder, 'export', `${holder.directory}/git.tar`)
    const [before] = (await purge(true)).items
    await run(holder, 'import', `${holder.directory}/git.tar`)
    const [after] = (await purge(true)).items
    expect(Date.parse(after.unusedSince)).toBeGreaterThan(Date.parse(before.unusedSince))
    expect((await purge(false)).removed).toEqual([ITEM])
    await expect.poll(async () => (await requestAdmin(holder, '/repositories')).json.items).toEqual([])
  })

  test('a warm fails for each kind of item that the bucket lost before the job ended', async () => {
    const [owner, other] = await Promise.all([start(), start()])
    const [provider, module] = [`${REGISTRY_HOST}/${WIDGET_PROVIDER}`, `${REGISTRY_HOST}/${NET_MODULE}`]
    for (const version of ['1.0.0', '2.0.0']) await publishWidgetProvider(testbed.origin, version)
    publishNetModule(testbed.origin, '1.0.0')
    const released = Promise.withResolvers<void>()
    testbed.origin.fault({ kind: 'archive', version: '2.0.0' }, { until: released.promise })
    const { id } = await expectAdminSuccess(owner, 'POST /warm', {
      providers: [`${provider} 1.0.0`, `${provider} 2.0.0`],
      modules: [{ source: module, version: '1.0.0' }, { source: ITEM }],
    })
    await expect.poll(async () => (await expectAdminSuccess(owner, `GET /jobs/${id}`)).outcomes.done).toBe(3)
    for (const item of [`${provider} 1.0.0`, module, ITEM]) await run(other, 'purge', item, '--yes')
    released.resolve()
    expect(await waitForFinishedJob(owner, id)).toMatchObject({ outcomes: { done: 1, failed: 3 } })
  })

  test('a repository that is pinned during its purge at another replica goes back into the bucket', async () => {
    const holder = await fleet.start({ ...testbed.options(), shared: { syncEvery: '1h' } })
    await run(holder, 'warm', ITEM)
    await run(await start(), 'purge', ITEM, '--yes')
    await requestAdmin(holder, '/pins/late', { method: 'PUT', body: { items: [ITEM] } })
    testbed.origin.fault({}, { status: 500 })
    expect(await clone(holder)).toBe('# one')
    const fresh = await start(SEALED)
    await expect.poll(() => clone(fresh)).toBe('# one')
  })

  test('a pinned commit stays in the bucket when a replica that never saw its branch replaces the bundle', async () => {
    const [first, second] = await Promise.all([start(), start()])
    await run(second, 'warm', ITEM)
    repository.git('checkout', '--quiet', '-b', 'fix')
    const commit = await repository.commit({ 'main.tf': '# fix' })
    repository.git('checkout', '--quiet', 'main')
    const { id } = JSON.parse((await runAdminCommand(first, 'warm', '--module', `${ITEM}?ref=fix`, '--json')).stdout)
    await run(second, 'pin', 'set', 'infra', '--job', id)
    repository.git('branch', '-D', 'fix')
    repository.git('-c', 'gc.reflogExpire=now', 'gc', '--quiet', '--prune=now')
    await run(second, 'refresh', ITEM)

    const fresh = await start(SEALED)
    expect(await clone(fresh, `terramirror-kept/${commit}`)).toBe('# fix')
    await using elsewhere = await testbed.start(SEALED)
    await run(fresh, 'export', `${fresh.directory}/infra.tar`, '--pins', 'infra', '--strict')
    await run(elsewhere, 'import', `${fresh.directory}/infra.tar`)
    expect(await clone(elsewhere, 'fix')).toBe('# fix')
  })

  test('two replicas that fetch different commits for a new tag serve the same commit', async () => {
    const [first, second] = await Promise.all([start(), start()])
    const [arrived, released] = [Promise.withResolvers<void>(), Promise.withResolvers<undefined>()]
    second.link.fault = (request) => {
      if (request !== `PUT ${RECORD}`) return undefined
      arrived.resolve()
      return released.promise
    }
    const late = clone(second)
    await arrived.promise
    await moveReleaseTag(repository)
    expect(await clone(first)).toBe('# moved')
    released.resolve(undefined)
    expect(await late).toBe('# moved')
  })

  test.each([
    { bucket: 'healthy', failures: 0 },
    { bucket: 'failing at first', failures: 6 },
  ])(
    "a repository name in different letter case gets the fleet's first copy, if the bucket is $bucket",
    async ({ failures }) => {
      const [first, second] = await Promise.all([start(), start()])
      await clone(first)
      await moveReleaseTag(repository)
      let failed = 0
      second.link.fault = (request) =>
        request.startsWith(`LIST git/${REGISTRY_HOST}`) && failed++ < failures ? 503 : undefined
      testbed.origin.serveGit('acme/Net', repository)
      expect(await testbed.clone(second, 'Net', 'v1.0.0')).toBe('# one')
      expect(await fleet.objects('git/')).toEqual([RECORD])
      expect(failed).toBeGreaterThan(failures)
    },
  )

  test('a sealed replica learns from the bucket that a repository was renamed', async () => {
    const online = await start()
    await run(online, 'warm', ITEM)
    testbed.origin.serveGit('acme/moved', repository)
    const redirect = `https://${REGISTRY_HOST}/git/acme/moved.git/info/refs?service=git-upload-pack`
    using _moved = testbed.origin.fault({ kind: 'git', when: ({ url }) => url.includes('/net.git') }, { redirect })
    await run(online, 'refresh', ITEM)
    const sealed = await start({ ...SEALED, policy: { git: { exclude: [`${REGISTRY_HOST}/git/acme/moved`] } } })
    expect(await clone(sealed)).toContain('does not serve')
  })

  test('verify replaces a damaged git bundle, and a new replica serves it while the origin is down', async () => {
    const [old, fresh] = await Promise.all([start(), start()])
    await run(old, 'warm', ITEM)
    const [blob = ''] = await fleet.objects('blobs/')
    await fleet.overwrite(blob, 'wrong bytes')
    {
      using _down = testbed.origin.fault({ kind: 'git' }, { status: 503 })
      expect(await clone(fresh)).toContain('502')
      expect(fresh.logText).toContain('rejected a git bundle in the bucket')
    }
    await run(old, 'verify')
    using _down = testbed.origin.fault({ kind: 'git' }, { status: 503 })
    expect(await clone(fresh)).toBe('# one')
  })

  test('a slow bucket does not hide a new tag from a sealed replica', async () => {
    const [online, sealed] = await Promise.all([start(), start(SEALED)])
    await run(online, 'warm', ITEM)
    await clone(sealed)
    await repository.commit({ 'main.tf': '# two' }, { tag: 'v2.0.0' })
    await run(online, 'warm', ITEM)
    sealed.link.fault = (request) => (request === `GET ${RECORD}` ? sleep(1_600, undefined) : undefined)
    expect(await clone(sealed, 'v2.0.0')).toBe('# two')
  })

  test('purging a fork keeps the git bundle that it shares with another repository', async () => {
    const replica = await start()
    testbed.origin.serveGit('acme/fork', repository)
    await run(replica, 'warm', ITEM, getGitItemName('fork'))
    expect(await fleet.objects('blobs/')).toHaveLength(1)
    await run(replica, 'purge', getGitItemName('fork'), '--yes')
    expect(await clone(await start(SEALED))).toBe('# one')
  })

  test("all replicas serve a moved tag's old commit until an operator accepts the change", async () => {
    const [one, other, sealed] = await Promise.all([start(), start(), start(SEALED)])
    await run(one, 'warm', ITEM)
    await moveReleaseTag(repository)
    expect([await clone(other), await clone(sealed)]).toEqual(['# one', '# one'])
    await run(one, 'refresh', ITEM, 'v1.0.0', '--accept')
    for (const replica of [other, sealed]) await expect.poll(() => clone(replica)).toBe('# moved')
    await expect.poll(() => fleet.objects('blobs/')).toHaveLength(1)
  })

  test('the pages of a replica show a tag that another replica has accepted, or has found deleted', async () => {
    const [one, other, empty] = await Promise.all([start(), start({ page: { catalog: 'all' } }), start()])
    for (const replica of [one, other]) await run(replica, 'warm', ITEM)
    const commit = await moveReleaseTag(repository)
    await run(one, 'refresh', ITEM, 'v1.0.0', '--accept')
    const { open } = await signInToConsole(other, await readAdminToken(other))
    const readItemPage = async () => (await open(`item?${new URLSearchParams({ q: `${ITEM} v1.0.0` })}`)).text
    expect(await readItemPage()).toContain(`Clients get commit ${commit}`)
    expect((await fetchHtmlPage(other, `/browse/repositories/${REGISTRY_HOST}/git/acme/net`)).text).toContain(commit)
    expect(await expectAdminSuccess(empty, 'POST /refresh', { address: ITEM })).toMatchObject({
      outcome: 'unchanged',
      added: [],
    })

    repository.git('tag', '--delete', 'v1.0.0')
    await run(one, 'refresh', ITEM)
    await expect.poll(readItemPage).toContain(`The origin deleted this tag. Clients still get ${commit}`)
  })

  test('a repository purge at a replica without a clone reaches all replicas, even after a disconnection', async () => {
    const [empty, one, away] = await Promise.all([start(), start(), start()])
    for (const replica of [one, away]) await run(replica, 'warm', ITEM)
    await moveReleaseTag(repository)
    const purged = (replica: TestMirror) =>
      expect.poll(async () => (await requestAdmin(replica, '/repositories')).json.items).toEqual([])
    await run(one, 'pin', 'set', 'kept', ITEM)
    expect((await runAdminCommand(empty, 'purge', ITEM, '--yes')).stdout).toContain('1 kept')
    await run(one, 'pin', 'delete', 'kept')
    away.link.fault = () => 403
    await run(empty, 'purge', ITEM, '--yes')
    await purged(one)
    expect(await fleet.objects('blobs/')).toEqual([])
    expect(await clone(empty)).toBe('# one')
    await run(empty, 'purge', ITEM, '--yes', '--forget')
    away.link.fault = undefined
    await purged(away)
    expect(await clone(away)).toBe('# moved')
  })

  test('a repository imported at one sealed replica is served by another replica', async () => {
    await using outside = await testbed.start()
    const [one, other] = await Promise.all([start(SEALED), start(SEALED)])
    const file = testbed.newPath()
    await run(outside, 'warm', ITEM)
    await run(outside, 'export', file)
    testbed.origin.reset()
    expect(await clone(other)).toContain('is not cached')
    await run(one, 'import', file)
    expect([await clone(other), testbed.origin.requests]).toEqual(['# one', []])
  })

  test('a switch of the default branch reaches a sealed replica', async () => {
    const [online, sealed] = await Promise.all([start(), start(SEALED)])
    repository.git('branch', 'stable')
    await repository.commit({ 'main.tf': '# two' })
    await run(online, 'warm', ITEM)
    repository.git('checkout', '--quiet', 'stable')
    await run(online, 'warm', ITEM)
    expect(await testbed.clone(sealed, 'net')).toBe('# one')
  })

  test("a replica keeps serving a tag's commit if its bucket record is unreachable, altered or deleted", async () => {
    const [one, fresh] = await Promise.all([start(), start()])
    await run(one, 'warm', ITEM)
    const [first, second] = [repository.git('rev-parse', 'HEAD'), await moveReleaseTag(repository)]
    one.link.fault = () => 503
    expect(await clone(one)).toBe('# one')
    one.link.fault = undefined
    await fleet.overwrite(RECORD, (await fleet.read(RECORD)).replace(first, second))
    expect([await clone(one), await clone(fresh)]).toEqual(['# one', expect.stringContaining('it was altered')])
    await fleet.bucket.delete(RECORD)
    expect([await clone(fresh), await clone(one)]).toEqual(['# moved', '# one'])
    await fleet.overwrite(RECORD, 'garbage')
    await run(fresh, 'refresh', ITEM, 'v1.0.0', '--accept')
    await expect.poll(() => clone(one)).toBe('# moved')
  })
})
