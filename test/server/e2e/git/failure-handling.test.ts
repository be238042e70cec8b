import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { gzipSync } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { gitClientEnv } from '../../../fixtures/git-client.ts'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import {
  GitTestbed,
  getGitItemName,
  listGitPacks,
  moveReleaseTag,
  runAdminCommand,
} from '../../../fixtures/git-testbed.ts'
import {
  type MirrorRequestOptions,
  prepareMirrorDirectory,
  spawnMirror,
  startMirror,
  type TestMirror,
} from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { mountSmallDisk } from '../../../fixtures/small-disk.ts'
import { prefers } from '../../../prerequisites.ts'
import { BASE_ENV } from '../../../programs.ts'
import { createTokenConfig, getTestToken, withTestToken } from '../../access/two-teams.ts'

const ready = findGitHttpBackend() !== undefined
/** With a stopped clock, the origin's responses never expire. */
const STARTED = Date.now()
let testbed: GitTestbed
let mirror: TestMirror

beforeAll(async () => {
  testbed = await GitTestbed.open()
  mirror = await testbed.start()
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await testbed[Symbol.asyncDispose]()
})

async function workspacesIn(dataDir: string): Promise<string[]> {
  return (await readdir(join(dataDir, 'tmp'))).filter((name) => name.startsWith('work-'))
}

describe.skipIf(!ready)('git failures and edge cases', () => {
  test('after a purge, a moved tag resolves to its first commit, or is missing if the origin pruned that commit', async () => {
    const repository = await testbed.publish('rewritten')
    const evict = () => runAdminCommand(mirror, 'purge', getGitItemName('rewritten'), '--yes')
    const release = () => testbed.clone(mirror, 'rewritten', 'v1.0.0')
    await release()
    repository.git('update-ref', '-d', 'refs/heads/main')
    await moveReleaseTag(repository)
    await evict()
    expect(await release()).toBe('# one')
    repository.git('reflog', 'expire', '--expire=now', '--all')
    repository.git('prune')
    await evict()
    await expect(release()).rejects.toThrow(/v1.0.0 not found/)
    // To the next update, the tag looks like a new one.
    testbed.expire()
    await expect(release()).rejects.toThrow(/v1.0.0 not found/)
    await runAdminCommand(mirror, 'refresh', getGitItemName('rewritten'), 'v1.0.0', '--accept')
    expect(await release()).toBe('# moved')
  })

  test('refs follow changes at the origin over protocol v0, but deleted release tags are kept', async () => {
    const repository = await testbed.publish('changing')
    testbed.origin.serveGit('acme/changing', { path: repository.path, style: 'v0' })
    repository.git('branch', 'fix')
    repository.git('tag', 'v1')
    await testbed.clone(mirror, 'changing')
    const to = await repository.commit({ 'main.tf': '# two' }, { annotated: 'v1.1.0' })
    repository.git('branch', '--move', 'fix', 'fix/one')
    repository.git('tag', '--force', 'v1')
    repository.git('tag', '--delete', 'v1.0.0')
    await runAdminCommand(mirror, 'refresh', getGitItemName('changing'))
    const texts = await Promise.all(
      ['fix/one', 'v1.0.0', 'v1', 'v1.1.0'].map((ref) => testbed.clone(mirror, 'changing', ref)),
    )
    expect(texts).toEqual(['# one', '# one', '# two', '# two'])
    expect(mirror.logLines).toContainEqual(
      expect.objectContaining({ repository: getGitItemName('changing'), tag: 'v1', to }),
    )
  })

  test('a list of refs that is too large to check without git is not downloaded twice at every check', async () => {
    const repository = await testbed.publish('crowded')
    const commit = repository.git('rev-parse', 'HEAD')
    const pullRequests = Array.from({ length: 10_000 }, (_, n) => `${commit} refs/pull/${n}/${'x'.repeat(200)}\n`)
    await writeFile(join(repository.path, '.git/packed-refs'), pullRequests.join(''))
    testbed.origin.reset()
    for (let round = 0; round < 4; round++) {
      testbed.expire()
      await mirror.request(`/git/${REGISTRY_HOST}/git/acme/crowded.git/info/refs?service=git-upload-pack`)
    }
    const withoutGit = testbed.origin.requests.map(({ headers }) => headers['git-protocol'] === undefined)
    expect(withoutGit.filter(Boolean)).toHaveLength(1)
    expect(withoutGit.at(-1)).toBe(false)
  })

  test('clones succeed while a branch is repeatedly rewritten and packs are consolidated', async () => {
    const repository = await testbed.publish('busy')
    await testbed.clone(mirror, 'busy')
    // As after many fetches, each of which adds a pack.
    const [pack = ''] = await listGitPacks(mirror, 'busy')
    const addPacks = 'for n in $(seq 18); do echo $n | git hash-object -w --stdin | git pack-objects -q "$0/pack"; done'
    repository.directory.run('sh', '-c', addPacks, dirname(pack))
    for (let round = 0; round < 3; round++) {
      repository.git('commit', '--quiet', '--amend', '-m', `round ${round}`)
      const clones = Array.from({ length: 4 }, () => testbed.clone(mirror, 'busy'))
      const [{ code }, ...texts] = await Promise.all([
        runAdminCommand(mirror, 'refresh', getGitItemName('busy')),
        ...clones,
      ])
      expect([code, ...texts]).toEqual([0, ...clones.map(() => '# one')])
    }
    await expect.poll(async () => (await listGitPacks(mirror, 'busy')).length).toBeLessThan(10)
    expect(await testbed.clone(mirror, 'busy', 'v1.0.0')).toBe('# one')
  })

  test('a client can fetch a commit that only another replica has advertised', async () => {
    await using behind = await startMirror({
      ...testbed.options({ listen: { port: 0, tls: 'off' } }),
      now: () => STARTED,
    })
    const repository = await testbed.publish('ahead')
    await testbed.clone(behind, 'ahead')
    const want = async (commit: string): Promise<string> => {
      const body = gzipSync(`0032want ${commit}\n00000009done\n`)
      const url = `${behind.url}git/${REGISTRY_HOST}/git/acme/ahead.git/git-upload-pack`
      return await (await fetch(url, { method: 'POST', body, headers: { 'content-encoding': 'gzip' } })).text()
    }
    expect(await want(await repository.commit({ 'main.tf': '# two' }))).toContain('PACK')
    expect(await want('1'.repeat(40))).toContain('not our ref')
    testbed.origin.reset()
    expect([await want('2'.repeat(40)), testbed.origin.requests]).toEqual([expect.stringContaining('not our ref'), []])
  })

  test.each([0, 2])(
    'over git protocol %i, a missing commit is reported as missing, but as 502 during an outage',
    async (version) => {
      const name = `typo${version}`
      await testbed.publish(name)
      await using client = await TestGitRepository.create()
      const env = { ...BASE_ENV, ...(await gitClientEnv(mirror, testbed.directory.path)) }
      const args = [
        '-c',
        `protocol.version=${version}`,
        'fetch',
        `https://${REGISTRY_HOST}/git/acme/${name}.git`,
        '1'.repeat(40),
      ]
      const fetchTypo = () => promisify(execFile)('git', args, { env, cwd: client.path })
      await expect(fetchTypo()).rejects.toThrow(/remote error: terramirror: .* does not have a commit .*not our ref/)
      testbed.expire()
      using _down = testbed.origin.fault({ kind: 'git' }, { status: 503 })
      for (const _ of [1, 2]) await expect(fetchTypo()).rejects.toThrow('HTTP 502')
    },
  )

  test('a malformed git request gets 400, and cannot make the mirror drop a repository', async () => {
    await using plain = await testbed.start({ listen: { port: 0, tls: 'off' } })
    await testbed.publish('kept')
    await testbed.clone(plain, 'kept')
    using _down = testbed.origin.fault({ kind: 'git' }, { status: 503 })
    const url = `${plain.url}git/${REGISTRY_HOST}/git/acme/kept.git/git-upload-pack`
    for (const headers of [{ 'git-protocol': 'version=2' }, {}, { 'content-encoding': 'gzip' }])
      expect((await fetch(url, { method: 'POST', body: '0010x is corrupt0000', headers })).status).toBe(400)
    expect(await testbed.clone(plain, 'kept')).toBe('# one')
    expect(plain.logLines.filter(({ level }) => level === 'error')).toEqual([])
  })

  test('a missing repository returns 404, and the origin is queried only once with .git and once without', async () => {
    await using still = await startMirror({ ...testbed.options(), now: () => STARTED })
    testbed.origin.reset()
    for (const _ of [1, 2])
      await expect(testbed.clone(still, 'typo')).rejects.toThrow(/there is no repository .*typo.*not found/s)
    expect(testbed.origin.requests).toHaveLength(2)
  })

  test('a release tag survives when the origin replaces it with a same-named branch and a nested tag', async () => {
    const repository = await testbed.publish('shadowed')
    const item = getGitItemName('shadowed')
    await runAdminCommand(mirror, 'warm', item)
    repository.git('tag', '--delete', 'v1.0.0')
    repository.git('checkout', '--quiet', '-b', 'v1.0.0')
    await repository.commit({ 'main.tf': '# two' }, { tag: 'v1.0.0/fix', annotated: 'v2.0.0' })
    for (const command of [['refresh'], ['purge', '--yes']]) {
      expect((await runAdminCommand(mirror, ...command, item)).code).toBe(0)
      const texts = await Promise.all(['v1.0.0', 'v2.0.0'].map((ref) => testbed.clone(mirror, 'shadowed', ref)))
      expect(texts).toEqual(['# one', '# two'])
      expect((await runAdminCommand(mirror, 'explain', item)).stdout).toMatch(
        /heads\/v1.0.0 +refused.*v1.0.0\/fix +refused/s,
      )
    }
  })

  test('hidden repositories return 401 to anonymous callers, and a reload can exclude a cached repository', async () => {
    const auth = { anonymous: 'open', tokens: { red: createTokenConfig('red') } }
    const config = { auth, policies: { open: { git: { include: [`${REGISTRY_HOST}/git/acme/open`] } } } }
    await using guarded = await spawnMirror(testbed.options(config))
    await testbed.publish('private')
    const status = async (name: string, options?: MirrorRequestOptions): Promise<number> =>
      (await guarded.request(`/git/${REGISTRY_HOST}/git/${name}.git/info/refs?service=git-upload-pack`, options)).status
    for (const name of ['acme/private', 'acme/none', 'other/none']) expect(await status(name)).toBe(401)
    const url = guarded.url.replace('//', `//red:${getTestToken('red')}@`)
    expect(await testbed.clone({ ...guarded, url }, 'private')).toBe('# one')
    const git = { [REGISTRY_HOST]: { include: ['git/acme/open'], address: testbed.origin.address } }
    await prepareMirrorDirectory({ ...testbed.options({ ...config, git }), directory: guarded.directory })
    await expect.poll(() => status('acme/private', withTestToken('red'))).toBe(404)
  })

  test('a repository that the policy denies cannot be cloned by its former name', async () => {
    await using narrow = await testbed.start({ policy: { git: { include: [`${REGISTRY_HOST}/git/acme/ours-*`] } } })
    const rename = async (from: string, to: string): Promise<string> => {
      await testbed.publish(to)
      const redirect = `https://${REGISTRY_HOST}/git/acme/${to}.git/info/refs?service=git-upload-pack`
      using _renamed = testbed.origin.fault({ kind: 'git', repository: `acme/${from}` }, { redirect })
      return await testbed.clone(narrow, from).catch(String)
    }
    expect(await rename('ours-old', 'ours-new')).toBe('# one')
    const denial = await rename('ours-once', 'theirs')
    expect(denial).toContain('does not allow its new name')
    expect(denial).not.toContain('theirs')
  })

  test('a cached repository that was renamed to a denied name is not served, before or after a purge', async () => {
    await using narrow = await testbed.start({ policy: { git: { include: [`${REGISTRY_HOST}/git/acme/mine`] } } })
    await testbed.publish('mine')
    await testbed.clone(narrow, 'mine')
    await testbed.publish('yours', { 'main.tf': '# hidden' })
    const redirect = `https://${REGISTRY_HOST}/git/acme/yours.git/info/refs?service=git-upload-pack`
    using renamed = testbed.origin.fault({ kind: 'git', repository: 'acme/mine' }, { redirect })
    testbed.expire()
    await expect(testbed.clone(narrow, 'mine')).rejects.toThrow('does not serve')
    expect(renamed.hitCount).toBe(1)
    await runAdminCommand(narrow, 'purge', getGitItemName('mine'), '--yes')
    await expect(testbed.clone(narrow, 'mine')).rejects.toThrow('does not allow its new name')
  })

  test('a cached repository is served while the origin is unresponsive', async () => {
    await testbed.publish('silent')
    const directory = testbed.newPath()
    {
      await using first = await startMirror({ ...testbed.options(), directory })
      await testbed.clone(first, 'silent')
    }
    await using restarted = await startMirror({
      ...testbed.options({ upstream: { retries: 0, idleTimeout: '1s' } }),
      directory,
    })
    using _hang = testbed.origin.fault({ kind: 'git' }, { hang: true })
    expect(await testbed.clone(restarted, 'silent')).toBe('# one')
    expect((await runAdminCommand(restarted, 'explain', getGitItemName('silent'))).stdout).toContain(
      'last update failed (UPSTREAM_TIMEOUT)',
    )
  })

  test('every response is marked as stale while a repository cannot be updated, also between retries', async () => {
    await using plain = await testbed.start({ listen: { port: 0, tls: 'off' } })
    await testbed.publish('behind')
    await testbed.clone(plain, 'behind')
    const base = `${plain.url}git/${REGISTRY_HOST}/git/acme/behind.git`
    const mark = async (path: string, init?: RequestInit) => {
      const response = await fetch(`${base}/${path}`, { ...init, headers: { 'git-protocol': 'version=2' } })
      await response.arrayBuffer()
      return response.headers.get('terramirror-cache')
    }
    const refs = () => mark('info/refs?service=git-upload-pack')
    const list = () => mark('git-upload-pack', { method: 'POST', body: '0014command=ls-refs\n0000' })
    const page = { status: 200, body: '<html>', contentType: 'text/html' }
    for (const fault of [{ status: 401 }, { status: 404 }, { status: 503 }, { drop: true }, page] as const) {
      {
        using _broken = testbed.origin.fault({ kind: 'git' }, fault)
        testbed.expire()
        expect([await refs(), await refs(), await list()], JSON.stringify(fault)).toEqual(['stale', 'stale', 'stale'])
      }
      testbed.expire()
      expect([await refs(), await list()]).toEqual(['hit', null])
    }
  })

  test('a clone that fills the disk fails with 507 and leaves no files', async (context) => {
    await using disk = await mountSmallDisk()
    prefers('permission to mount a tmpfs', disk !== undefined)
    if (disk === undefined) return context.skip()
    await using full = await testbed.start({ dataDir: disk.path, stateDir: './state' })
    await testbed.publish('large', { 'main.tf': randomBytes(3_000_000).toString('base64') })
    await testbed.publish('small')
    await expect(testbed.clone(full, 'large')).rejects.toThrow(/507/)
    expect(await workspacesIn(disk.path)).toEqual([])
    expect(await testbed.clone(full, 'small')).toBe('# one')
    expect(await readdir(join(disk.path, 'git', REGISTRY_HOST, 'git/acme'))).toEqual(['small.git'])
  })

  test('stopping the mirror during a git fetch tells the client why, and does not delay the shutdown', async () => {
    await using stopped = await spawnMirror(testbed.options())
    for (const name of ['cloned', 'warmed']) await testbed.publish(name)
    using hangs = testbed.origin.fault({ kind: 'git' }, { hang: true })
    await runAdminCommand(stopped, 'warm', getGitItemName('warmed'), '--detach')
    const cloned = testbed.clone(stopped, 'cloned').catch(String)
    await expect.poll(() => hangs.hitCount).toBe(2)
    const exited = once(stopped.child, 'exit')
    stopped.child.kill('SIGTERM')
    // At the end of the grace period, the connection would be closed without a response.
    expect(await cloned).toContain('this mirror is stopping')
    expect(await exited).toEqual([0, null])
    expect(await workspacesIn(stopped.dataDir)).toEqual([])
  })
})
