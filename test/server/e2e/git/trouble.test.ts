import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { gzipSync } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { gitClientEnv } from '../../../fixtures/git-client.ts'
import { GitRepository } from '../../../fixtures/git-source-fixture.ts'
import { GitStage, itemOf, moveRelease, operate, packsOf } from '../../../fixtures/git-stage.ts'
import { type Ask, prepareFolder, spawnMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { HOST } from '../../../fixtures/mirror-workspace.ts'
import { gitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { mountSmallDisk } from '../../../fixtures/small-disk.ts'
import { prefers } from '../../../prerequisites.ts'
import { BASE_ENV } from '../../../programs.ts'
import { as, tokenEntry, tokenOf } from '../../access/two-teams.ts'

const ready = gitHttpBackend() !== undefined
/** With a clock that stands still, answers of the origin stay fresh. */
const STARTED = Date.now()
let stage: GitStage
let mirror: TestMirror

beforeAll(async () => {
  stage = await GitStage.open()
  mirror = await stage.start()
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await stage[Symbol.asyncDispose]()
})

async function workspacesIn(dataDir: string): Promise<string[]> {
  return (await readdir(join(dataDir, 'tmp'))).filter((name) => name.startsWith('work-'))
}

describe.skipIf(!ready)('git clients', () => {
  test('get the first commit of a tag after eviction while the origin has it, and else no such tag', async () => {
    const repository = await stage.publish('rewritten')
    const evict = () => operate(mirror, 'purge', itemOf('rewritten'), '--yes')
    const release = () => stage.clone(mirror, 'rewritten', 'v1.0.0')
    await release()
    repository.git('update-ref', '-d', 'refs/heads/main')
    await moveRelease(repository)
    await evict()
    expect(await release()).toBe('# one')
    repository.git('reflog', 'expire', '--expire=now', '--all')
    repository.git('prune')
    await evict()
    await expect(release()).rejects.toThrow(/v1.0.0 not found/)
    // To the next update, the tag looks like a new one.
    stage.expire()
    await expect(release()).rejects.toThrow(/v1.0.0 not found/)
    await operate(mirror, 'refresh', itemOf('rewritten'), 'v1.0.0', '--accept')
    expect(await release()).toBe('# moved')
  })

  test('get refs as the origin changes them, also by the old protocol, but keep deleted releases', async () => {
    const repository = await stage.publish('changing')
    stage.origin.serveGit('acme/changing', { path: repository.path, style: 'v0' })
    repository.git('branch', 'fix')
    repository.git('tag', 'v1')
    await stage.clone(mirror, 'changing')
    const to = await repository.commit({ 'main.tf': '# two' }, { annotated: 'v1.1.0' })
    repository.git('branch', '--move', 'fix', 'fix/one')
    repository.git('tag', '--force', 'v1')
    repository.git('tag', '--delete', 'v1.0.0')
    await operate(mirror, 'refresh', itemOf('changing'))
    const texts = await Promise.all(
      ['fix/one', 'v1.0.0', 'v1', 'v1.1.0'].map((ref) => stage.clone(mirror, 'changing', ref)),
    )
    expect(texts).toEqual(['# one', '# one', '# two', '# two'])
    expect(mirror.logLines).toContainEqual(expect.objectContaining({ repository: itemOf('changing'), tag: 'v1', to }))
  })

  test('all succeed while a branch is replaced again and again, and packs are joined', async () => {
    const repository = await stage.publish('busy')
    await stage.clone(mirror, 'busy')
    // As after many fetches, each of which adds a pack.
    const [pack = ''] = await packsOf(mirror, 'busy')
    const addPacks = 'for n in $(seq 18); do echo $n | git hash-object -w --stdin | git pack-objects -q "$0/pack"; done'
    repository.folder.run('sh', '-c', addPacks, dirname(pack))
    for (let round = 0; round < 3; round++) {
      repository.git('commit', '--quiet', '--amend', '-m', `round ${round}`)
      const clones = Array.from({ length: 4 }, () => stage.clone(mirror, 'busy'))
      const [{ code }, ...texts] = await Promise.all([operate(mirror, 'refresh', itemOf('busy')), ...clones])
      expect([code, ...texts]).toEqual([0, ...clones.map(() => '# one')])
    }
    await expect.poll(async () => (await packsOf(mirror, 'busy')).length).toBeLessThan(10)
    expect(await stage.clone(mirror, 'busy', 'v1.0.0')).toBe('# one')
  })

  test('get a commit that only another replica has told them about', async () => {
    await using behind = await startMirror({
      ...stage.options({ listen: { port: 0, tls: 'off' } }),
      now: () => STARTED,
    })
    const repository = await stage.publish('ahead')
    await stage.clone(behind, 'ahead')
    const want = async (commit: string): Promise<string> => {
      const body = gzipSync(`0032want ${commit}\n00000009done\n`)
      const url = `${behind.url}git/${HOST}/git/acme/ahead.git/git-upload-pack`
      return await (await fetch(url, { method: 'POST', body, headers: { 'content-encoding': 'gzip' } })).text()
    }
    expect(await want(await repository.commit({ 'main.tf': '# two' }))).toContain('PACK')
    expect(await want('1'.repeat(40))).toContain('not our ref')
    stage.origin.reset()
    expect([await want('2'.repeat(40)), stage.origin.requests]).toEqual([expect.stringContaining('not our ref'), []])
  })

  test.each([0, 2])(
    'are told in protocol %i that a commit does not exist, but not during an outage',
    async (version) => {
      const name = `typo${version}`
      await stage.publish(name)
      await using client = await GitRepository.make()
      const env = { ...BASE_ENV, ...(await gitClientEnv(mirror, stage.folder.path)) }
      const args = [
        '-c',
        `protocol.version=${version}`,
        'fetch',
        `https://${HOST}/git/acme/${name}.git`,
        '1'.repeat(40),
      ]
      const fetchTypo = () => promisify(execFile)('git', args, { env, cwd: client.path })
      await expect(fetchTypo()).rejects.toThrow(/remote error: terramirror: .* does not have a commit .*not our ref/)
      stage.expire()
      using _down = stage.origin.fault({ kind: 'git' }, { status: 503 })
      for (const _ of [1, 2]) await expect(fetchTypo()).rejects.toThrow('HTTP 502')
    },
  )

  test('get 400 for garbage, which cannot make the mirror drop a repository', async () => {
    await using plain = await stage.start({ listen: { port: 0, tls: 'off' } })
    await stage.publish('kept')
    await stage.clone(plain, 'kept')
    using _down = stage.origin.fault({ kind: 'git' }, { status: 503 })
    const url = `${plain.url}git/${HOST}/git/acme/kept.git/git-upload-pack`
    for (const headers of [{ 'git-protocol': 'version=2' }, {}, { 'content-encoding': 'gzip' }])
      expect((await fetch(url, { method: 'POST', body: '0010x is corrupt0000', headers })).status).toBe(400)
    expect(await stage.clone(plain, 'kept')).toBe('# one')
    expect(plain.logLines.filter(({ level }) => level === 'error')).toEqual([])
  })

  test('get 404 for a repository that does not exist, and its origin is asked once with .git and once without', async () => {
    await using still = await startMirror({ ...stage.options(), now: () => STARTED })
    stage.origin.reset()
    for (const _ of [1, 2])
      await expect(stage.clone(still, 'typo')).rejects.toThrow(/there is no repository .*typo.*not found/s)
    expect(stage.origin.requests).toHaveLength(2)
  })

  test('get a release although the origin replaced it with a branch of its name and a tag below it', async () => {
    const repository = await stage.publish('shadowed')
    const item = itemOf('shadowed')
    await operate(mirror, 'warm', item)
    repository.git('tag', '--delete', 'v1.0.0')
    repository.git('checkout', '--quiet', '-b', 'v1.0.0')
    await repository.commit({ 'main.tf': '# two' }, { tag: 'v1.0.0/fix', annotated: 'v2.0.0' })
    for (const command of [['refresh'], ['purge', '--yes']]) {
      expect((await operate(mirror, ...command, item)).code).toBe(0)
      const texts = await Promise.all(['v1.0.0', 'v2.0.0'].map((ref) => stage.clone(mirror, 'shadowed', ref)))
      expect(texts).toEqual(['# one', '# two'])
      expect((await operate(mirror, 'explain', item)).stdout).toMatch(/heads\/v1.0.0 +refused.*v1.0.0\/fix +refused/s)
    }
  })

  test('are asked for a token where anonymous callers see nothing, and lose what a reload excludes', async () => {
    const auth = { anonymous: 'open', tokens: { red: tokenEntry('red') } }
    const config = { auth, policies: { open: { git: { include: [`${HOST}/git/acme/open`] } } } }
    await using guarded = await spawnMirror(stage.options(config))
    await stage.publish('private')
    const status = async (name: string, ask?: Ask): Promise<number> =>
      (await guarded.ask(`/git/${HOST}/git/${name}.git/info/refs?service=git-upload-pack`, ask)).status
    for (const name of ['acme/private', 'acme/none', 'other/none']) expect(await status(name)).toBe(401)
    const url = guarded.url.replace('//', `//red:${tokenOf('red')}@`)
    expect(await stage.clone({ ...guarded, url }, 'private')).toBe('# one')
    const git = { [HOST]: { include: ['git/acme/open'], address: stage.origin.address } }
    await prepareFolder({ ...stage.options({ ...config, git }), folder: guarded.folder })
    await expect.poll(() => status('acme/private', as('red'))).toBe(404)
  })

  test('do not get a repository that a policy hides by its former name', async () => {
    await using narrow = await stage.start({ policy: { git: { include: [`${HOST}/git/acme/ours-*`] } } })
    const rename = async (from: string, to: string): Promise<string> => {
      await stage.publish(to)
      const redirect = `https://${HOST}/git/acme/${to}.git/info/refs?service=git-upload-pack`
      using _renamed = stage.origin.fault({ kind: 'git', repository: `acme/${from}` }, { redirect })
      return await stage.clone(narrow, from).catch(String)
    }
    expect(await rename('ours-old', 'ours-new')).toBe('# one')
    const refusal = await rename('ours-once', 'theirs')
    expect(refusal).toContain('does not allow its new name')
    expect(refusal).not.toContain('theirs')
  })

  test('get nothing of a cached repository that was renamed to a hidden name, and nothing after a purge', async () => {
    await using narrow = await stage.start({ policy: { git: { include: [`${HOST}/git/acme/mine`] } } })
    await stage.publish('mine')
    await stage.clone(narrow, 'mine')
    await stage.publish('yours', { 'main.tf': '# hidden' })
    const redirect = `https://${HOST}/git/acme/yours.git/info/refs?service=git-upload-pack`
    using renamed = stage.origin.fault({ kind: 'git', repository: 'acme/mine' }, { redirect })
    stage.expire()
    await expect(stage.clone(narrow, 'mine')).rejects.toThrow('does not serve')
    expect(renamed.struck).toBe(1)
    await operate(narrow, 'purge', itemOf('mine'), '--yes')
    await expect(stage.clone(narrow, 'mine')).rejects.toThrow('does not allow its new name')
  })

  test('get what is cached while the origin is silent', async () => {
    await stage.publish('silent')
    const folder = stage.newPath()
    {
      await using patient = await startMirror({ ...stage.options(), folder })
      await stage.clone(patient, 'silent')
    }
    await using hasty = await startMirror({ ...stage.options({ upstream: { retries: 0, idleTimeout: '1s' } }), folder })
    using _silence = stage.origin.fault({ kind: 'git' }, { hang: true })
    expect(await stage.clone(hasty, 'silent')).toBe('# one')
    expect((await operate(hasty, 'explain', itemOf('silent'))).stdout).toContain(
      'last update failed (UPSTREAM_TIMEOUT)',
    )
  })

  test('are told that the disk is full, and nothing is left of the clone', async (context) => {
    await using disk = await mountSmallDisk()
    prefers('permission to mount a tmpfs', disk !== undefined)
    if (disk === undefined) return context.skip()
    await using full = await stage.start({ dataDir: disk.path, stateDir: './state' })
    await stage.publish('large', { 'main.tf': randomBytes(3_000_000).toString('base64') })
    await stage.publish('small')
    await expect(stage.clone(full, 'large')).rejects.toThrow(/507/)
    expect(await workspacesIn(disk.path)).toEqual([])
    expect(await stage.clone(full, 'small')).toBe('# one')
    expect(await readdir(join(disk.path, 'git', HOST, 'git/acme'))).toEqual(['small.git'])
  })

  test('are told to try again if the mirror is stopped during a fetch, which does not delay the stop', async () => {
    await using stopped = await spawnMirror(stage.options())
    for (const name of ['cloned', 'warmed']) await stage.publish(name)
    using hangs = stage.origin.fault({ kind: 'git' }, { hang: true })
    await operate(stopped, 'warm', itemOf('warmed'), '--detach')
    const cloned = stage.clone(stopped, 'cloned').catch(String)
    await expect.poll(() => hangs.struck).toBe(2)
    const exited = once(stopped.child, 'exit')
    stopped.child.kill('SIGTERM')
    // At the end of the grace time, the connection would be cut without an answer.
    expect(await cloned).toContain('this mirror is stopping')
    expect(await exited).toEqual([0, null])
    expect(await workspacesIn(stopped.dataDir)).toEqual([])
  })
})
