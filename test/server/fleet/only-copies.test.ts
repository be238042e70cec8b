import { hash } from 'node:crypto'
import { mkdir, mkdtempDisposable, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { TestGitRepository } from '../../fixtures/git-source-fixture.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles } from '../../fixtures/module-client.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { TestClock } from '../../fixtures/test-clock.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import { expectAdminSuccess, listLocallyCachedItems, waitForFinishedJob } from './fleet-client.ts'
import { LINUX_PLATFORM, NET_MODULE, publishNetModule } from './fleet-fixture.ts'
import { openFleetWithClock } from './fleet-with-clock.ts'

useFleetS3Server('memory')

const publish = (origin: TestOrigin, name: string, more = {}) =>
  origin.publish({ provider: `acme/${name}`, version: '1.0.0', platforms: [LINUX_PLATFORM], ...more })

async function cache(origin: TestOrigin, mirror: TestMirror, name: string, more = {}) {
  const release = await publish(origin, name, more)
  expect((await mirror.archive(`acme/${name}`, '1.0.0', LINUX_PLATFORM)).status).toBe(200)
  return await release.package(LINUX_PLATFORM).bytes()
}

const refresh = (mirror: TestMirror, name: string, more: object = { version: '1.0.0' }) =>
  requestAdmin(mirror, '/refresh', { method: 'POST', body: { address: `${REGISTRY_HOST}/acme/${name}`, ...more } })

const short = (item: unknown) => String(item).replace(/.*acme\/| 1\.0\.0.*/g, '')
const cachedNames = async (mirror: TestMirror) => (await listLocallyCachedItems(mirror)).map(short).sort()

const ONLY_COPIES = ['dropped', 'locked', 'net/aws', 'net/aws 2.0.0', 'nodownload', 'nosums', 'replaced', 'unlisted']

/** Caches `ONLY_COPIES`, then items whose cause has ended or was only an outage, and finally a large one. */
async function fill(origin: TestOrigin, mirror: TestMirror): Promise<void> {
  for (const suffix of ['', 'back']) {
    const refreshDuring = async (name: string, kind: 'versions' | 'download' | 'sums', status = 404) => {
      using _fault = origin.fault({ kind, provider: `acme/${name}` }, { status })
      await refresh(mirror, name, kind === 'versions' ? {} : undefined)
    }
    const causes: Record<string, (name: string) => Promise<unknown>> = {
      dropped: (name) => refreshDuring(name, 'versions').then(() => refreshDuring(name, 'versions', 403)),
      nodownload: (name) => refreshDuring(name, 'download'),
      nosums: (name) => refreshDuring(name, 'sums'),
      replaced: (name) => publish(origin, name).then(() => refresh(mirror, name)),
      unlisted: (name) => publish(origin, name, { list: false }).then(() => refresh(mirror, name, {})),
    }
    for (const [prefix, cause] of [...Object.entries(causes), ['locked'] as const]) {
      const name = prefix + suffix
      const zip = await (cause ? cache : importWithLockFile)(origin, mirror, name)
      await cause?.(name)
      if (suffix === '') continue
      await publish(origin, name, { archive: () => zip })
      await refresh(mirror, name, {})
      expect((await refresh(mirror, name)).status).toBe(200)
    }
    await cache(origin, mirror, `down${suffix}`)
    await refreshDuring(`down${suffix}`, suffix ? 'versions' : 'download', 503)
  }
  for (const version of ['1.0.0', '2.0.0', '3.0.0']) publishNetModule(origin, version)
  for (const version of ['1.0.0', '2.0.0', '3.0.0']) await fetchModuleFiles(mirror, NET_MODULE, version)
  origin.withdrawModule(NET_MODULE, '1.0.0')
  publishNetModule(origin, '2.0.0', '# changed')
  publishNetModule(origin, '3.0.0', '# accepted')
  for (const more of [{}, { version: '2.0.0' }, { version: '3.0.0' }, { version: '3.0.0', accept: true }])
    await refresh(mirror, 'net/aws', more)
  await cache(origin, mirror, 'large', { archiveBytes: 2_000_000 })
}

async function importWithLockFile(origin: TestOrigin, mirror: TestMirror, name: string, more = {}) {
  const zip = await (await publish(origin, name, more)).package(LINUX_PLATFORM).bytes()
  origin.withdraw(`acme/${name}`)
  const [top, address] = [join(mirror.directory, name), `${REGISTRY_HOST}/acme/${name}`]
  await mkdir(join(top, address), { recursive: true })
  await writeFile(join(top, address, `terraform-provider-${name}_1.0.0_${LINUX_PLATFORM}.zip`), zip)
  await writeFile(`${top}.hcl`, `provider "${address}" {\nversion = "1.0.0"\nhashes = ["zh:${hash('sha256', zip)}"]\n}`)
  await runAdminCommand(mirror, 'import', top, '--lock-file', `${top}.hcl`)
  return zip
}

describe('a single mirror', () => {
  const limitedTo = (maxSize: string) => ({ config: { archives: { maxSize } } })

  test('evicts all but the only copies for either limit, also after a restart, and queries no origin', async () => {
    await using origin = await startOrigin()
    await using mirror = await startMirror({ origin })
    await fill(origin, mirror)
    await mirror.stop()
    await rm(join(mirror.dataDir, 'metadata'), { recursive: true })
    const requests = origin.requests.length
    await using tiny = await startMirror({ origin, directory: mirror.directory, ...limitedTo('1kB') })
    await expect.poll(() => cachedNames(tiny)).toEqual(ONLY_COPIES)
    await tiny.stop()
    expect(origin.requests).toHaveLength(requests)

    const config = { archives: { minFree: '1000TB' } }
    await using full = await startMirror({ origin, directory: mirror.directory, config })
    await publish(origin, 'new')
    expect((await full.archive('acme/new', '1.0.0', LINUX_PLATFORM)).status).toBe(507)
    expect(await cachedNames(full)).toEqual(ONLY_COPIES)
  })

  test('rejects a download rather than evict an only copy, and names a purge that makes room', async () => {
    await using origin = await startOrigin()
    const clock = new TestClock()
    await using mirror = await startMirror({ origin, now: clock.now, ...limitedTo('2MB') })
    for (const name of ['one', 'two']) await importWithLockFile(origin, mirror, name, { archiveBytes: 1_000_000 })
    await publish(origin, 'new')
    const download = () => mirror.archive('acme/new', '1.0.0', LINUX_PLATFORM)
    const { error } = (await download()).json()
    expect(error).toMatch(/2(\.\d+)? MB are pinned or are only copies/)
    expect(await cachedNames(mirror)).toEqual(['one', 'two'])

    clock.advance(91 * 24 * 3_600_000)
    const remedy = /"terramirror (purge [^"]*)"/.exec(error)?.[1] ?? ''
    expect((await runAdminCommand(mirror, ...remedy.split(' '), '--yes')).code).toBe(0)
    expect((await download()).status).toBe(200)
  })

  test('purge --unpinned says which of its items are only copies', async () => {
    await using origin = await startOrigin()
    await using mirror = await startMirror({ origin })
    await importWithLockFile(origin, mirror, 'locked')
    await cache(origin, mirror, 'plain')
    const purge = (flag: string) => runAdminCommand(mirror, 'purge', '--unpinned', `${REGISTRY_HOST}/acme/`, flag)
    const { stdout } = await purge('--dry-run')
    expect(stdout).toMatch(
      /locked 1\.0\.0 \w+ \(only copy\)\n.*plain 1\.0\.0 \w+\n.*2 items, .* including 1 only copy;/,
    )
    expect((await purge('--yes')).stderr).toMatch(/deletes the only copy of \S+locked 1\.0\.0 \w+\. /)
  })

  test('keeps an only copy through parallel downloads, and one that cannot fit beside it', async () => {
    await using origin = await startOrigin()
    await using mirror = await startMirror({ origin, ...limitedTo('5MB') })
    await importWithLockFile(origin, mirror, 'locked', { archiveBytes: 2_500_000 })
    await Promise.all([...'abcdef'].map((name) => cache(origin, mirror, name, { archiveBytes: 1_000_000 })))
    await cache(origin, mirror, 'large', { archiveBytes: 4_000_000 })
    await expect.poll(() => cachedNames(mirror)).toEqual(['locked'])
  })

  test('keeps a version that only a list from 1.0 shows as withdrawn, until it is listed again', async () => {
    await using origin = await startOrigin()
    await using mirror = await startMirror({ origin, ...limitedTo('3MB') })
    const zip = await cache(origin, mirror, 'old')
    origin.withdraw('acme/old')
    await refresh(mirror, 'old', {})
    await rm(join(mirror.dataDir, 'records/only-copies'), { recursive: true })
    for (const name of 'abcd') await cache(origin, mirror, name, { archiveBytes: 1_000_000 })
    expect(await cachedNames(mirror)).toContain('old')
    await publish(origin, 'old', { archive: () => zip })
    await refresh(mirror, 'old', {})
    for (const name of 'efgh') await cache(origin, mirror, name, { archiveBytes: 1_000_000 })
    expect(await cachedNames(mirror)).not.toContain('old')
  })

  test.runIf(hasPrograms('git'))('notices a moved or deleted tag when a client requests the module', async () => {
    await using origin = await startOrigin()
    await using repository = await TestGitRepository.create()
    await using mirror = await startMirror({ origin })
    origin.serveGit('acme/net', repository)
    const tags = ['moved', 'deleted', 'same']
    for (const tag of tags) {
      await repository.commit({ 'main.tf': `# ${tag}` }, { tag })
      const location = `git::https://${REGISTRY_HOST}/git/acme/net.git?ref=${tag}`
      origin.publishModule({ module: `acme/${tag}/aws`, version: '1.0.0', location })
      await fetchModuleFiles(mirror, `acme/${tag}/aws`, '1.0.0')
    }
    repository.git('tag', '--force', 'moved')
    repository.git('tag', '--delete', 'deleted')
    await mirror.restart()
    for (const tag of tags) await fetchModuleFiles(mirror, `acme/${tag}/aws`, '1.0.0')
    for (const text of ['was moved', 'could not check']) await expect.poll(() => mirror.logText).toContain(text)
    await mirror.stop()
    await using tiny = await startMirror({ origin, directory: mirror.directory, ...limitedTo('1kB') })
    await expect.poll(() => cachedNames(tiny)).toEqual(['deleted/aws', 'moved/aws'])
  })
})

test("only copies outlast a bucket's limits, and leave a replica's disk only once the bucket has them", async () => {
  await using directory = await mkdtempDisposable(join(tmpdir(), 'test-only-copies-'))
  await using testbed = await openFleetWithClock()
  const { fleet, advance } = testbed
  const user = await fleet.start({ directory: directory.path })
  await fill(fleet.origin, user)
  await user.restart()
  const cleaner = await fleet.start({ shared: { maxSize: '1B', maxAge: '1h' } })
  const cleanUp = async () =>
    waitForFinishedJob(cleaner, (await expectAdminSuccess(cleaner, 'POST /verify', { repair: true })).id)
  // The first cleanup starts to count the age.
  await cleanUp()
  await advance(3 * 3_600_000, cleaner)
  await cleanUp()
  await expect.poll(() => cachedNames(user)).toEqual(ONLY_COPIES)
  await expect.poll(() => fleet.objects('blobs/')).toHaveLength(ONLY_COPIES.length)

  for (const replica of [user, cleaner]) await replica[Symbol.asyncDispose]()
  for (const name of await fleet.objects('blobs/')) await fleet.bucket.delete(name)
  const tiny = await fleet.start({ directory: directory.path, config: { archives: { maxSize: '1kB' } } })
  await expect.poll(() => cachedNames(tiny)).toEqual([])
  const other = await fleet.start()
  await fleet.origin.stop()
  for (const name of ONLY_COPIES) {
    const [module, version = '1.0.0'] = name.split(' ')
    if (module === 'net/aws') await fetchModuleFiles(other, NET_MODULE, version)
    else expect((await other.archive(`acme/${name}`, version, LINUX_PLATFORM)).status, name).toBe(200)
  }
})

test('the first warm at any replica warns of a withdrawn version, but not of one that is newer than its list', async () => {
  await using testbed = await openFleetWithClock()
  const { fleet, advance } = testbed
  const [first, second] = [await fleet.start(), await fleet.start()]
  const warm = async (replica: TestMirror) => {
    const body = { providers: [`${REGISTRY_HOST}/acme/pulled ~> 1.0`] }
    const { json } = await requestAdmin(replica, '/warm?wait=true', { method: 'POST', body })
    return { cached: json.cached, warnings: json.coverage.warnings ?? [] }
  }
  const cached = [`${REGISTRY_HOST}/acme/pulled 1.1.0 ${LINUX_PLATFORM}`]
  await publish(fleet.origin, 'pulled')
  await warm(second)
  await publish(fleet.origin, 'pulled', { version: '1.1.0' })
  await advance(3_600_000, first)
  expect(await warm(first)).toEqual({ cached, warnings: [] })
  fleet.origin.fault({ kind: 'versions' }, { status: 503 })
  await second.restart()
  expect(await warm(second)).toEqual({ cached, warnings: [] })
  fleet.origin.reset()
  fleet.origin.withdraw('acme/pulled', '1.1.0')
  expect(await warm(await fleet.start())).toMatchObject({
    cached,
    warnings: [{ reason: expect.stringContaining('1.1.0: the origin no longer lists') }],
  })
})
