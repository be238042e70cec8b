import { chmod, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import type { BlobStore } from '../../../../src/server/store/blob-store.ts'
import { getBlobFilePath } from '../../../fixtures/cached-archive.ts'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import {
  createModuleWorkspace,
  fetchModuleFiles,
  moduleDownloadPath,
  parseServedLocation,
  readInstalledModuleDirs,
  readTarballFiles,
  requestModuleDownload,
  requestModuleVersions,
} from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { bufferBody, fileReply } from '../../../fixtures/origin/reply.ts'
import { TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'
import { terraformAvailable } from '../../../fixtures/terraform-cli.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

/* Modules before, while and after they are cached. */

const ready = findGitHttpBackend() !== undefined

let origin: TestOrigin
let repository: TestGitRepository
let clock: TestClock
let mirror: TestMirror
let count = 0

beforeAll(async () => {
  if (!ready) return
  origin = await startOrigin()
  repository = await TestGitRepository.create()
  await repository.commit({ 'main.tf': '# one\n' }, { tag: 'v1.0.0' })
  origin.serveGit('acme/net', { path: repository.path })
  clock = new TestClock()
  mirror = await startMirror({ origin, now: clock.now, config: { upstream: { retries: 0 } } })
})
afterAll(async () => {
  if (!ready) return
  await mirror[Symbol.asyncDispose]()
  await repository[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})
beforeEach(() => {
  if (ready) origin.reset()
})

/** Publishes version 1.0.0 of a module under a name of its own. */
function publish(location: string): string {
  count += 1
  const module = `acme/cached${count}/aws`
  origin.publishModule({ module, version: '1.0.0', location })
  return module
}

const git = (query: string, name = 'acme/net'): string => `git::https://${REGISTRY_HOST}/git/${name}.git${query}`

async function requestLocation(module: string): Promise<ReturnType<typeof parseServedLocation>> {
  return parseServedLocation(await requestModuleDownload(mirror, module, '1.0.0'), module, '1.0.0')
}

function expireCachedMetadata(): void {
  clock.advance(301_000)
}

describe.skipIf(!ready)('a module that is not cached yet', () => {
  test('fifty concurrent requests for a module cause one clone', async () => {
    const module = publish(git('?ref=v1.0.0'))
    await requestModuleVersions(mirror, module)
    const responses = await Promise.all(
      Array.from({ length: 50 }, () => requestModuleDownload(mirror, module, '1.0.0')),
    )
    const locations = new Set(responses.map((response) => parseServedLocation(response, module, '1.0.0').path))
    expect(locations.size).toBe(1)
    expect(origin.gitFetches).toBe(1)
    expect(origin.count(`module-download ${module}`)).toBe(1)
    const requests = () =>
      mirror.logLines.filter(
        ({ module: name, route }) => String(name).endsWith(module) && /download$/.test(String(route)),
      )
    // A request is logged after its response.
    await expect.poll(() => requests().length).toBeGreaterThanOrEqual(50)
    expect(requests().filter(({ outcome }) => outcome === 'miss')).toHaveLength(1)
  })

  test('clients get the location of a slow module in time, and then wait for its archive', async (context) => {
    if (terraformAvailable() === undefined) return context.skip()
    const module = publish(git('//modules/a?ref=v1.0.0', 'acme/large'))
    await using large = await TestGitRepository.create()
    await large.commit({ 'main.tf': '# one\n', 'modules/a/main.tf': '# a\n' }, { tag: 'v1.0.0' })
    origin.serveGit('acme/large', { path: large.path })
    using slow = origin.fault({ kind: 'git', method: 'POST', times: 1 }, { delayMs: 9_000 })
    await using workspace = await createModuleWorkspace(mirror, {
      slow: { source: `${REGISTRY_HOST}/${module}`, version: '1.0.0' },
    })
    const path = moduleDownloadPath(module, '1.0.0')
    const [run, other] = await Promise.all([workspace.run(['init']), mirror.request(path)])
    expect([other.status, other.headers['x-terraform-get']]).toEqual([204, './archive/module.tar.gz//modules/a'])
    expect(run.code, run.output).toBe(0)
    expect(await readFile(join((await readInstalledModuleDirs(workspace)).slow ?? '', 'main.tf'), 'utf8')).toBe('# a\n')
    expect(slow.hitCount).toBe(1)
    expect(origin.gitFetches).toBe(1)
    // That location stays valid for clients that come later.
    const archive = path.replace('/download', '/archive/module.tar.gz')
    expect(await readTarballFiles((await mirror.request(archive)).body)).toMatchObject({ 'main.tf': '# one\n' })
    expect((await mirror.request(archive, { method: 'HEAD' })).headers['content-length']).toMatch(/^\d+$/)
  })

  test('a module is rejected with MODULE_INVALID while its location names a missing subdirectory', async () => {
    const module = publish(git('//nope?ref=v1.0.0'))
    const rejected = await requestModuleDownload(mirror, module, '1.0.0')
    expect([rejected.status, rejected.json().code]).toEqual([502, 'MODULE_INVALID'])
    expect(rejected.json().error).toContain('the directory "nope", which is not in it')
    origin.publishModule({ module, version: '1.0.0', location: git('?ref=v1.0.0') })
    // A request that arrives while the failed fetch is still cleaning up shares its result.
    await expect.poll(() => fetchModuleFiles(mirror, module, '1.0.0')).toEqual({ 'main.tf': '# one\n' })
  })

  test('module versions are listed in canonical form, and omitted entries are logged', async () => {
    const module = publish(git('?ref=v1.0.0'))
    for (const version of ['v1.0.0', 'v1.1.0', '1.2', 'master', '1.3.0-rc.1+b.2'])
      origin.publishModule({ module, version, location: git('?ref=v1.0.0') })
    const list = await requestModuleVersions(mirror, module)
    const versions = list.json().modules[0].versions.map(({ version }: { version: string }) => version)
    expect(versions).toEqual(['1.0.0', '1.1.0', '1.2.0', '1.3.0-rc.1+b.2'])
    for (const version of versions)
      parseServedLocation(await requestModuleDownload(mirror, module, version), module, version)
    const requested = origin.requests.filter(({ kind }) => kind === 'module-download').map(({ version }) => version)
    expect(requested).toEqual(['1.0.0', 'v1.1.0', '1.2', '1.3.0-rc.1+b.2'])
    const problems = mirror.logLines.flatMap(({ problems: found }) => (found as string[] | undefined) ?? [])
    expect(problems).toEqual(
      expect.arrayContaining([
        'left out "v1.0.0": the same version as "1.0.0"',
        'left out "master": not a version that clients accept',
      ]),
    )
    for (const version of ['master', '1.9.9'])
      expect((await requestModuleDownload(mirror, module, version)).status, version).toBe(404)
  })

  test('an unknown module, module service or origin returns 404 with a specific error code', async () => {
    expect((await requestModuleDownload(mirror, 'acme/nothing/aws', '1.0.0')).json().code).toBe('MODULE_NOT_FOUND')
    expect((await requestModuleVersions(mirror, 'acme/nothing/aws')).status).toBe(404)
    using _gone = origin.fault({ kind: 'discovery', host: 'cdn.example.test' }, { status: 404 })
    const response = await requestModuleVersions(mirror, 'cdn.example.test/acme/net/aws')
    expect([response.status, response.json().code]).toEqual([404, 'NO_MODULE_SERVICE'])
    const foreign = await requestModuleVersions(mirror, 'nowhere.example.test/acme/net/aws')
    expect([foreign.status, foreign.json().code]).toEqual([404, 'ORIGIN_NOT_ALLOWED'])
  })

  test("client credentials never reach the origin, and the origin's token goes to no other host", async () => {
    await using guarded = await startOrigin({ tokens: { [REGISTRY_HOST]: 'token-of-the-origin' } })
    await using archive = await TempSourceDirectory.create({ 'main.tf': '# a\n' })
    guarded.page('cdn.example.test', '/files/a', fileReply(bufferBody(archive.run('tar', '-cz', 'main.tf')), 'etag'))
    const location = `${guarded.url('cdn.example.test')}files/a?archive=tgz&token=planted`
    guarded.publishModule({ module: 'acme/net/aws', version: '1.0.0', location })
    await using tokenMirror = await startMirror({
      origin: guarded,
      config: {
        origins: { [REGISTRY_HOST]: { token: 'token-of-the-origin', allowPrivateAddresses: true } },
        log: { format: 'json', level: 'trace' },
      },
    })
    const headers = { authorization: 'Bearer planted-token', cookie: 'planted' }
    const response = await requestModuleDownload(tokenMirror, 'acme/net/aws', '1.0.0', { headers })
    const { path } = parseServedLocation(response, 'acme/net/aws', '1.0.0')
    expect((await tokenMirror.request(path, { headers })).status).toBe(200)
    for (const request of guarded.requests) {
      expect(JSON.stringify(request.headers)).not.toContain('planted')
      expect(request.headers.authorization).toBe(
        request.host === REGISTRY_HOST ? 'Bearer token-of-the-origin' : undefined,
      )
    }
    expect(guarded.requests.map(({ url }) => url)).toContain('/at/cdn.example.test/files/a?token=planted')
    expect(tokenMirror.logText + (await tokenMirror.metrics())).not.toMatch(/planted|token-of-the-origin/)
  })
})

describe.skipIf(!ready)('a cached module', () => {
  test('a cached module stays unchanged if its tag is moved, and the log names both commits', async () => {
    const source = await TestGitRepository.create()
    await using _source = source
    const before = await source.commit({ 'main.tf': '# before\n' }, { tag: 'v1' })
    origin.serveGit('acme/moved', { path: source.path })
    const module = publish(git('?ref=v1', 'acme/moved'))
    const first = await requestLocation(module)
    const after = await source.commit({ 'main.tf': '# after\n' })
    source.git('tag', '--force', 'v1')
    expireCachedMetadata()
    expect(await requestLocation(module)).toEqual(first)
    const report = () => mirror.logLines.find(({ held: commit }) => commit === before)
    await expect.poll(report).toMatchObject({ level: 'error', offered: after })
    expect(report()?.msg).toContain('was moved')
    expect(await mirror.metrics()).toMatch(/^terramirror_release_changes_total 1$/m)
    expect(await fetchModuleFiles(mirror, module, '1.0.0')).toEqual({ 'main.tf': '# before\n' })
    // Not even a lost archive is replaced by the new commit.
    await rm(getBlobFilePath(mirror, first.digest))
    expireCachedMetadata()
    const lost = await requestModuleDownload(mirror, module, '1.0.0')
    expect([lost.status, lost.json().code]).toEqual([502, 'RELEASE_CHANGED'])
    expect(lost.json().error).toContain(before)
    expect(lost.json().error).toContain(after)
  })

  test('if a module has changed since it was purged, the commands say how to accept the change', async () => {
    await using source = await TestGitRepository.create()
    await source.commit({ 'main.tf': '# before\n' }, { tag: 'v1' })
    origin.serveGit('acme/purged', { path: source.path })
    const module = publish(git('?ref=v1', 'acme/purged'))
    const run = async (command: string, ...options: string[]): Promise<string> => {
      const { stdout, stderr } = await runAdminCommand(
        mirror,
        command,
        `${REGISTRY_HOST}/${module}`,
        '1.0.0',
        ...options,
      )
      return stdout + stderr
    }
    await requestLocation(module)
    await run('purge', '--yes')
    await source.commit({ 'main.tf': '# after\n' })
    source.git('tag', '--force', 'v1')
    expect((await requestModuleDownload(mirror, module, '1.0.0')).json()).toMatchObject({
      code: 'RELEASE_CHANGED',
      error: expect.stringContaining('refresh it with --accept'),
    })
    expect(await run('explain')).toContain('is not cached; its origin now offers different content')
    expect(await run('refresh')).toContain('Nothing was replaced')
    expect(await run('refresh', '--accept')).toContain('replaced by what the origin offers now')
    expect(await fetchModuleFiles(mirror, module, '1.0.0')).toEqual({ 'main.tf': '# after\n' })
  })

  test('a module from a branch follows new commits, and its previous archive is still served', async () => {
    const source = await TestGitRepository.create()
    await using _source = source
    await source.commit({ 'main.tf': '# before\n' })
    origin.serveGit('acme/branch', { path: source.path })
    const module = publish(git('?ref=main', 'acme/branch'))
    const first = await requestLocation(module)
    await source.commit({ 'main.tf': '# after\n' })
    expect(await requestLocation(module)).toEqual(first)
    expireCachedMetadata()
    {
      using _away = origin.fault({ kind: 'git' }, { status: 503 })
      for (const when of ['at the failure', 'between retries']) {
        const stale = await requestModuleDownload(mirror, module, '1.0.0')
        const served = [stale.headers['terramirror-cache'], parseServedLocation(stale, module, '1.0.0')]
        expect(served, when).toEqual(['stale', first])
      }
    }
    expireCachedMetadata()
    await expect.poll(() => requestLocation(module)).not.toEqual(first)
    expect(await fetchModuleFiles(mirror, module, '1.0.0')).toEqual({ 'main.tf': '# after\n' })
    expect(await readTarballFiles((await mirror.request(first.path)).body)).toEqual({ 'main.tf': '# before\n' })
  })

  test('a damaged module archive is fetched again, or returns 502 while the origin is down', async () => {
    const module = publish(git('?ref=v1.0.0'))
    const { path, digest } = await requestLocation(module)
    const right = (await mirror.request(path)).body
    await flipBit(mirror, digest)
    const again = await mirror.request(path)
    expect([again.status, again.body.equals(right)]).toEqual([200, true])
    await flipBit(mirror, digest)
    using _away = origin.fault({ kind: ['git', 'module-download'] }, { drop: true })
    const rejected = await mirror.request(path)
    expect([rejected.status, rejected.json().code]).toEqual([502, 'UPSTREAM_UNREACHABLE'])
  })

  test("the checksum in a module's location makes clients reject a damaged download", async (context) => {
    if (terraformAvailable() === undefined) return context.skip()
    await using corrupting = await startMirror({ origin, wrapBlobs: withFlippedBit })
    const module = publish(git('?ref=v1.0.0'))
    await using workspace = await createModuleWorkspace(corrupting, {
      wrong: { source: `${REGISTRY_HOST}/${module}`, version: '1.0.0' },
    })
    const run = await workspace.run(['init'])
    expect(run.code).not.toBe(0)
    expect(run.output).toMatch(/Checksums did not match/i)
  })

  test('a sealed mirror serves only cached modules, and never contacts the origin', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'test-sealed-modules-'))
    try {
      const module = publish(git('?ref=main'))
      origin.publishModule({ module, version: '2.0.0', location: git('?ref=v1.0.0') })
      {
        await using online = await startMirror({ origin, directory })
        parseServedLocation(await requestModuleDownload(online, module, '1.0.0'), module, '1.0.0')
      }
      origin.reset()
      const sealedClock = new TestClock()
      await using sealed = await startMirror({
        origin,
        directory,
        now: sealedClock.now,
        config: { mode: 'sealed' },
      })
      for (let round = 0; round < 2; round++) {
        const list = await requestModuleVersions(sealed, module)
        expect(list.json()).toEqual({ modules: [{ versions: [{ version: '1.0.0' }] }] })
        expect(await fetchModuleFiles(sealed, module, '1.0.0')).toEqual({ 'main.tf': '# one\n' })
        for (const response of [
          await requestModuleDownload(sealed, module, '2.0.0'),
          await requestModuleDownload(sealed, 'acme/nothing/aws', '1.0.0'),
          await requestModuleVersions(sealed, 'acme/nothing/aws'),
        ])
          expect([response.status, response.json().code]).toEqual([404, 'NOT_CACHED'])
        sealedClock.advance(365 * 24 * 3_600_000)
      }
      expect(origin.connections).toBe(0)
    } finally {
      await rm(directory, { recursive: true, force: true })
    }
  })

  test('a cached module is still served after the origin removes it', async () => {
    const module = publish(git('?ref=v1.0.0'))
    const first = await requestLocation(module)
    origin.withdrawModule(module)
    expireCachedMetadata()
    expect((await requestModuleVersions(mirror, module)).json()).toEqual({
      modules: [{ versions: [{ version: '1.0.0' }] }],
    })
    expect(await requestLocation(module)).toEqual(first)
  })

  test('a module archive supports HEAD and range requests, and any other digest returns 404', async () => {
    const module = publish(git('?ref=v1.0.0'))
    const { path, digest } = await requestLocation(module)
    const head = await mirror.request(path, { method: 'HEAD' })
    const whole = await mirror.request(path)
    expect([head.status, head.headers['content-length'], head.headers['content-type']]).toEqual([
      200,
      String(whole.body.length),
      'application/gzip',
    ])
    const part = await mirror.request(path, { headers: { range: 'bytes=0-9' } })
    expect([part.status, part.body.equals(whole.body.subarray(0, 10))]).toEqual([206, true])
    const foreign = path.replace(
      digest,
      digest.replace(/^./, (digit) => (digit === '0' ? '1' : '0')),
    )
    expect((await mirror.request(foreign)).status).toBe(404)
    expect((await mirror.request(foreign, { method: 'HEAD' })).status).toBe(404)
    const location = await mirror.request(moduleDownloadPath(module, '1.0.0'), { method: 'HEAD' })
    expect(location.status).toBe(204)
    expect(location.body).toHaveLength(0)
  })
})

async function flipBit(of: TestMirror, digest: string): Promise<void> {
  const file = getBlobFilePath(of, digest)
  const bytes = await readFile(file)
  bytes.writeUInt8(bytes.readUInt8(bytes.length >> 1) ^ 1, bytes.length >> 1)
  await chmod(file, 0o600)
  await writeFile(file, bytes)
}

/** A store that silently returns archives with one wrong bit. */
function withFlippedBit(blobs: BlobStore): BlobStore {
  return new Proxy(blobs, {
    get(target, name) {
      if (name !== 'open') return Reflect.get(target, name).bind?.(target) ?? Reflect.get(target, name)
      return async (digest: string) => {
        const blob = await target.open(digest)
        if (blob === undefined) return undefined
        const read: typeof blob.read = async (buffer, position, length) => {
          const count = await blob.read(buffer, position, length)
          if (position === 0 && count > 20) buffer[20] = (buffer[20] ?? 0) ^ 1
          return count
        }
        return { size: blob.size, digest, read, [Symbol.asyncDispose]: () => blob[Symbol.asyncDispose]() }
      }
    },
  })
}
