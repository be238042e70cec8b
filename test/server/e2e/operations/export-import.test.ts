import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { mkdir, mkdtempDisposable, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { gzipSync } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import type { ImportItemResult } from '../../../../src/admin-api/transfer.ts'
import { ProviderReleaseRecord } from '../../../../src/server/mirror/providers/release-record.ts'
import { packExportArchive, unpackExportArchive } from '../../../../src/server/store/disk/export-archive.ts'
import type { ExportEntry } from '../../../../src/server/store/export-entry.ts'
import { getAdminEndpoint, readAdminToken } from '../../../fixtures/admin-client.ts'
import { getBlobFilePath } from '../../../fixtures/cached-archive.ts'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { startMirror, type TestMirror, type TestMirrorOptions } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { createModuleWorkspace, expectInitSucceeds, fetchModuleFiles } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { JsonResponseBody, TestProviderRelease } from '../../../fixtures/origin/release.ts'
import { publishSampleModules, type SampleModule } from '../../../fixtures/origin/sample-modules.ts'
import { type CommandResult, runCommand } from '../../../fixtures/run-command.ts'
import { TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'
import { CURRENT_PLATFORM, terraformAvailable } from '../../../fixtures/terraform-cli.ts'

/** One mirror exports its cache, and a mirror that cannot reach any origin imports it. */

const WIDGET = `${REGISTRY_HOST}/acme/widget`
const ITEM = `${WIDGET} 1.0.0 ${CURRENT_PLATFORM}`
const SECRET = 'signed-link-secret'
const WHEN_LISTED = { verification: { signatures: 'whenListed' } }

let opened: AsyncDisposableStack
let directory: string
let origin: TestOrigin
let widget: TestProviderRelease
let modules: readonly SampleModule[]
let online: TestMirror
/** Everything that `online` has cached. */
let file: string

beforeAll(async () => {
  opened = new AsyncDisposableStack()
  directory = opened.use(await mkdtempDisposable(join(tmpdir(), 'test-transfer-'))).path
  origin = opened.use(await startOrigin())
  widget = await origin.publish({ provider: 'acme/widget', version: '1.0.0', document: signLinks })
  await origin.publish({ provider: 'acme/gadget', version: '2.0.0' })
  modules = await publishSampleModules(origin, opened)
  online = opened.use(
    await startMirror({ origin, config: { origins: { [REGISTRY_HOST]: { allowPrivateAddresses: true } } } }),
  )
  for (const provider of ['acme/widget', 'acme/gadget']) {
    const version = provider === 'acme/widget' ? '1.0.0' : '2.0.0'
    expect((await online.archive(provider, version, CURRENT_PLATFORM)).status).toBe(200)
  }
  for (const { module, version } of modules) await fetchModuleFiles(online, module, version)
  file = join(directory, 'all.tar')
  expect(await run(online, 'export', file)).toMatchObject({ code: 0, stdout: expect.stringContaining('SHA-256') })
})
afterAll(() => opened.disposeAsync())

const signLinks = (document: JsonResponseBody): JsonResponseBody => ({
  ...document,
  download_url: `${document.download_url}?signature=${SECRET}`,
  shasums_url: `${document.shasums_url}?signature=${SECRET}`,
  shasums_signature_url: `${document.shasums_signature_url}?signature=${SECRET}`,
  note: `see https://user:${SECRET}@docs.example.test/`,
})

/** Runs a command against the admin API of a mirror. */
function run({ adminUrl, dataDir }: TestMirror, ...args: string[]): Promise<CommandResult> {
  const state = join(dataDir, 'state')
  const secrets = ['--token-file', join(state, 'admin-token'), '--ca-file', join(state, 'tls/ca.pem')]
  return runCommand([...args, '--server', adminUrl, ...secrets])
}

function startSealed(more: TestMirrorOptions['config'] = {}): Promise<TestMirror> {
  return startMirror({ origin, config: { mode: 'sealed', ...more } })
}

async function importInto(mirror: TestMirror, from = file): Promise<Record<string, string>> {
  const { stdout, stderr } = await run(mirror, 'import', from, '--json')
  expect(stdout, stderr).not.toBe('')
  const { items }: { items: ImportItemResult[] } = JSON.parse(stdout)
  return Object.fromEntries(items.map(({ item, outcome, code }) => [item, code ?? outcome]))
}

type Entries = ((ExportEntry & { kind: 'record' }) | { kind: 'blob'; digest: string; bytes: Buffer })[]

/** Writes a modified copy of an export, and returns its path. */
async function tamperWithExport(change: (entries: Entries) => Entries, from = file): Promise<string> {
  const entries: Entries = []
  for await (const entry of unpackExportArchive(createReadStream(from))) {
    if (entry.kind === 'record') entries.push(entry)
    else entries.push({ ...entry, bytes: Buffer.concat(await Array.fromAsync(entry.bytes)) })
  }
  const path = join(directory, 'altered.tar')
  const next = change(entries).map((entry) =>
    entry.kind === 'record' ? entry : { ...entry, size: entry.bytes.length, bytes: [entry.bytes] },
  )
  await writeFile(path, packExportArchive(Readable.from(next)))
  return path
}

/** Caches a version in a new mirror, and exports it to a file with this name. */
async function exportFromNewMirror(
  from: TestOrigin,
  [provider, version]: [string, string],
  name: string,
): Promise<string> {
  await using mirror = await startMirror({ origin: from, config: WHEN_LISTED })
  const platforms = Object.keys((await mirror.version(provider, version)).json().archives)
  for (const platform of platforms) expect((await mirror.archive(provider, version, platform)).status).toBe(200)
  const path = join(directory, name)
  expect(await run(mirror, 'export', path)).toMatchObject({ code: 0 })
  return path
}

/** Tampers like someone who knows the format: changes a blob, and updates its digest in every record. */
function replaceBlob(entries: Entries, digest: string, change: (bytes: Buffer) => Buffer): Entries {
  const blob = entries.find((entry) => entry.kind === 'blob' && entry.digest === digest)
  if (blob?.kind !== 'blob') throw new Error(`there is no blob ${digest}`)
  const bytes = change(blob.bytes)
  const now = createHash('sha256').update(bytes).digest('hex')
  return entries.map((entry) => {
    if (entry === blob) return { ...blob, digest: now, bytes }
    if (entry.kind === 'blob') return entry
    return { ...entry, document: JSON.parse(JSON.stringify(entry.document).replaceAll(digest, now)) }
  })
}

describe('an export', () => {
  test.skipIf(terraformAvailable() === undefined)(
    'the real CLI installs exported providers and modules from a sealed mirror',
    async () => {
      await using sealed = await startSealed()
      const items = await importInto(sealed)
      expect(Object.keys(items)).toHaveLength(2 + modules.length)
      expect(new Set(Object.values(items))).toEqual(new Set(['done']))
      const requestsBefore = origin.requests.length
      const calls = modules.map(({ module, version }) => [
        module.split('/')[1],
        { source: `${REGISTRY_HOST}/${module}`, version },
      ])
      await using workspace = await createModuleWorkspace(sealed, Object.fromEntries(calls))
      const required = { widget: { source: WIDGET }, gadget: { source: `${REGISTRY_HOST}/acme/gadget` } }
      const providers = JSON.stringify({ terraform: { required_providers: required } })
      await writeFile(join(workspace.dir, 'providers.tf.json'), providers)
      await expectInitSucceeds(workspace, sealed)
      expect(await workspace.installed()).toHaveLength(2)
      expect(origin.requests).toHaveLength(requestsBefore)
    },
  )

  test('importing the same export twice stores nothing new', async () => {
    await using sealed = await startSealed()
    await importInto(sealed)
    const stored = () => readdir(join(sealed.dataDir, 'blobs'), { recursive: true })
    const before = await stored()
    expect(new Set(Object.values(await importInto(sealed)))).toEqual(new Set(['held']))
    expect(await stored()).toEqual(before)
  })

  test('an unpacked export works as a data directory', async () => {
    const data = join(directory, 'unpacked/data')
    await mkdir(data, { recursive: true })
    expect(spawnSync('tar', ['-xf', file, '-C', data]).status).toBe(0)
    await using sealed = await startMirror({
      origin,
      directory: join(directory, 'unpacked'),
      config: { mode: 'sealed' },
    })
    expect((await sealed.archive('acme/widget', '1.0.0', CURRENT_PLATFORM)).status).toBe(200)
    for (const { module, version } of modules) await fetchModuleFiles(sealed, module, version)
  })

  test('an export contains no secrets from signed download URLs', async () => {
    expect((await online.version('acme/widget', '1.0.0')).status).toBe(200)
    expect((await readFile(file)).includes(SECRET)).toBe(false)
  })

  test('export selects items by name, pin set or age', async () => {
    await run(
      online,
      'pin',
      'set',
      'release',
      `${REGISTRY_HOST}/acme/gadget 2.0.0`,
      `${REGISTRY_HOST}/acme/absent 1.0.0`,
    )
    const partial = ['--pins', 'release', '--no-strict']
    const { stdout, stderr } = await run(online, 'export', join(directory, 'part.tar'), ...partial, '--json')
    expect(JSON.parse(stdout).warnings).toEqual([expect.stringContaining('acme/absent 1.0.0 is left out')])
    expect(stderr.match(/\S+ \S+ is left out/g)).toEqual([`${REGISTRY_HOST}/acme/absent 1.0.0 is left out`])
    const count = async (...args: string[]) => {
      const { code, stdout, stderr } = await run(online, 'export', join(directory, 'part.tar'), ...args, '--json')
      expect(code, stderr).toBe(0)
      return JSON.parse(stdout).items
    }
    expect(await count(WIDGET)).toBe(1)
    expect(await count('acme/widget')).toBe(1)
    expect(await count(...partial)).toBe(1)
    const setAt = new Date().toISOString()
    await run(online, 'pin', 'set', 'later', `${REGISTRY_HOST}/acme/gadget 2.0.0`)
    const recent = await run(online, 'export', join(directory, 'part.tar'), '--pins', 'later', '--since', setAt)
    expect(recent.stderr).toContain('--since leaves out 1 pinned item')
    expect(await count('--since', '1h')).toBe(2 + modules.length)
    const none = [[WIDGET, '--pins', 'release'], ['acme/typo'], ['--since', '2999-01-01'], ['--pins', 'nothing']]
    for (const args of none) {
      expect(await run(online, 'export', join(directory, 'none.tar'), ...args), args.join(' ')).toMatchObject({
        code: 1,
      })
    }
    expect(await readdir(directory)).not.toContain('none.tar')
    expect(await run(online, 'export', join(directory, 'none.tar'), '--since', '05/12/2026')).toMatchObject({ code: 2 })
  })

  test('export selects exactly the named version or platform, not others with the same prefix', async () => {
    await using mirror = await startMirror({ origin })
    const platforms = ['linux_arm', 'linux_arm64']
    const versions = ['1.2.1', '1.2.10', '1.2.1-rc1']
    for (const version of versions) await origin.publish({ provider: 'acme/alike', version, platforms })
    for (const version of versions)
      for (const platform of platforms) expect((await mirror.archive('acme/alike', version, platform)).status).toBe(200)
    const exportOf = (...args: string[]) => run(mirror, 'export', join(directory, 'alike.tar'), ...args)
    expect((await exportOf('acme/alike', '1.2.1')).stdout).toContain('exported 2 items')
    expect((await exportOf('acme/alike', '1.2.1', 'linux_arm')).stdout).toContain('exported 1 item')
    expect((await exportOf(`${REGISTRY_HOST}/acme/alike`, '1.2.')).stdout).toContain('exported 6 items')
    expect((await exportOf('acme/alike', 'acme/widget')).stderr).toContain('name one item')
  })

  test('export fetches lost files again so that the export is complete', async () => {
    await using mirror = await startMirror({ origin })
    await mirror.archive('acme/widget', '1.0.0', CURRENT_PLATFORM)
    for (const bytes of [await widget.package(CURRENT_PLATFORM).bytes(), widget.sums]) {
      await rm(getBlobFilePath(mirror, createHash('sha256').update(bytes).digest('hex')))
    }
    const part = join(directory, 'restored.tar')
    expect(await run(mirror, 'export', part)).toMatchObject({ code: 0 })
    await using sealed = await startSealed()
    expect(await importInto(sealed, part)).toEqual({ [ITEM]: 'done' })
  })

  test('export writes no file and names the item if a sealed mirror has lost its archive', async () => {
    await using sealed = await startSealed()
    await importInto(sealed)
    await rm(getBlobFilePath(sealed, widget.package(CURRENT_PLATFORM).sha256))
    const part = join(directory, 'lost.tar')
    const { code, stderr } = await run(sealed, 'export', part)
    expect([code, stderr]).toEqual([1, expect.stringContaining(ITEM)])
    expect(await readdir(directory)).not.toContainEqual(expect.stringMatching(/^lost/))
  })

  test('an export that fails midway is aborted without leaving a file, and the mirror logs the reason', async () => {
    await using sealed = await startSealed()
    await importInto(sealed)
    await rm(getBlobFilePath(sealed, createHash('sha256').update(widget.sums).digest('hex')))
    const consoleError = vi.spyOn(console, 'error')
    const { code, stderr } = await run(sealed, 'export', join(directory, 'torn.tar'))
    expect([code, stderr]).toEqual([1, expect.stringContaining("check the mirror's log")])
    expect(await readdir(directory)).not.toContainEqual(expect.stringMatching(/^torn/))
    await expect.poll(() => sealed.logText).toMatch(/"route":"\/admin\/api\/v1\/export".*this mirror is sealed/)
    expect(consoleError).not.toHaveBeenCalled()
  })

  test.skipIf(findGitHttpBackend() === undefined)(
    'importing an older export does not roll back a module that follows a branch',
    async () => {
      await using repository = await TestGitRepository.create()
      const module = 'acme/branch/aws'
      origin.serveGit('acme/branch', repository)
      const location = `git::https://${REGISTRY_HOST}/git/acme/branch.git?ref=main`
      origin.publishModule({ module, version: '1.0.0', location })
      const exports: string[] = []
      for (const content of ['# old', '# new']) {
        await repository.commit({ 'main.tf': content })
        await using mirror = await startMirror({
          origin,
          config: { origins: { [REGISTRY_HOST]: { allowPrivateAddresses: true } } },
        })
        await fetchModuleFiles(mirror, module, '1.0.0')
        exports.push(join(directory, `branch-${exports.length}.tar`))
        expect(await run(mirror, 'export', exports.at(-1) ?? '')).toMatchObject({ code: 0 })
      }
      await using sealed = await startSealed()
      const outcomes: string[] = []
      for (const path of [...exports, ...exports]) outcomes.push(...Object.values(await importInto(sealed, path)))
      await using newestFirst = await startSealed()
      for (const path of exports.toReversed()) outcomes.push(...Object.values(await importInto(newestFirst, path)))
      expect(outcomes).toEqual(['done', 'done', 'held', 'held', 'done', 'held'])
    },
  )

  const flipBytes = async (path: string) => {
    const bytes = await readFile(path)
    await rm(path)
    await writeFile(path, bytes.reverse())
  }

  test.each([
    ['lost', (path: string) => rm(path)],
    ['damaged', flipBytes],
  ])('an import repairs a mirror whose archives, modules, checksums and signatures are %s', async (_, damage) => {
    await using sealed = await startSealed()
    await importInto(sealed)
    const whole = await readdir(join(sealed.dataDir, 'blobs'), { recursive: true })
    for (const name of whole) if (/[0-9a-f]{64}$/.test(name)) await damage(join(sealed.dataDir, 'blobs', name))
    expect(new Set(Object.values(await importInto(sealed)))).toEqual(new Set(['done']))
    expect((await readdir(join(sealed.dataDir, 'blobs'), { recursive: true })).toSorted()).toEqual(whole.toSorted())
    expect((await sealed.archive('acme/widget', '1.0.0', CURRENT_PLATFORM)).status).toBe(200)
  })
})

describe('verification on import', () => {
  const OTHER_ITEM = `${REGISTRY_HOST}/acme/gadget 2.0.0 ${CURRENT_PLATFORM}`

  test('import rejects a release whose signing keys are deeply nested JSON, and accepts the other items', async () => {
    const nest = (keys: Buffer) => Buffer.from(String(keys).replace('{', `{"x":${'['.repeat(1e5)}${']'.repeat(1e5)},`))
    const path = await tamperWithExport((entries) => {
      const keys = entries.find((entry) => entry.kind === 'blob' && entry.bytes.includes('gpg_public_keys'))
      // Both providers have the same keys.
      const digest = keys?.kind === 'blob' ? keys.digest : ''
      return replaceBlob(replaceBlob(entries, digest, nest), digest, nest)
    })
    await using sealed = await startSealed()
    expect(await importInto(sealed, path)).toMatchObject({
      [ITEM]: 'REQUEST_INVALID',
      [`${REGISTRY_HOST}/acme/net/aws 1.0.0`]: 'done',
    })
  })

  test('import rejects a tampered archive and accepts the other items', async () => {
    const { sha256 } = widget.package(CURRENT_PLATFORM)
    const path = await tamperWithExport((entries) =>
      entries.map((entry) =>
        entry.kind === 'blob' && entry.digest === sha256
          ? { ...entry, bytes: Buffer.from(entry.bytes).reverse() }
          : entry,
      ),
    )
    await using sealed = await startSealed()
    expect(await importInto(sealed, path)).toMatchObject({ [ITEM]: 'CHECKSUM_MISMATCH', [OTHER_ITEM]: 'done' })
    expect((await sealed.version('acme/widget', '1.0.0')).json()).toEqual({ archives: {} })
  })

  test('import rejects the archives of a release whose SHA256SUMS was modified', async () => {
    const sums = createHash('sha256').update(widget.sums).digest('hex')
    const path = await tamperWithExport((entries) =>
      replaceBlob(entries, sums, (text) => Buffer.concat([text, Buffer.from(`${'a'.repeat(64)}  more.zip\n`)])),
    )
    await using sealed = await startSealed()
    expect(await importInto(sealed, path)).toMatchObject({ [ITEM]: 'SIGNATURE_INVALID', [OTHER_ITEM]: 'done' })
  })

  test('import rejects a release without its signing keys if signatures are required', async () => {
    const isKeys = (entry: Entries[number]) => entry.kind === 'blob' && entry.bytes.includes('BEGIN PGP PUBLIC KEY')
    const path = await tamperWithExport((entries) =>
      entries
        .filter((entry) => !isKeys(entry))
        .map((entry) => (entry.kind === 'blob' ? entry : { ...entry, document: withoutKeys(entry.document) })),
    )
    await using sealed = await startSealed()
    expect(await importInto(sealed, path)).toMatchObject({ [ITEM]: 'SIGNATURE_REQUIRED' })
  })

  test('import ignores unsigned hashes in an export', async () => {
    const hashes = [`h1:${Buffer.alloc(32).toString('base64')}`]
    const path = await tamperWithExport((entries) =>
      entries.map((entry) =>
        entry.kind === 'blob' ? entry : { ...entry, document: withHashes(entry.document, hashes) },
      ),
    )
    await using sealed = await startSealed()
    expect(await importInto(sealed, path)).toMatchObject({ [ITEM]: 'done' })
    const [name = ''] = (await readdir(sealed.dataDir, { recursive: true })).filter((each) =>
      /widget.*release\.json$/.test(each),
    )
    const { platforms } = JSON.parse(await readFile(join(sealed.dataDir, name), 'utf8'))
    expect(platforms[CURRENT_PLATFORM]).toMatchObject({ statedHashes: [] })
    expect(platforms[CURRENT_PLATFORM]).not.toHaveProperty('packages')
  })

  test('once a signed release of a provider is imported, its later unsigned releases are rejected', async () => {
    await using other = await startOrigin()
    const provider = 'acme/late'
    const first = await other.publish({ provider, version: '1.0.0', platforms: [CURRENT_PLATFORM], key: null })
    const bytes = await first.package(CURRENT_PLATFORM).bytes()
    const unsigned = await exportFromNewMirror(other, [provider, '1.0.0'], 'unsigned.tar')
    await other.publish({ provider, version: '1.0.0', platforms: [CURRENT_PLATFORM], archive: () => bytes })
    const signed = await exportFromNewMirror(other, [provider, '1.0.0'], 'signed.tar')
    await other.publish({ provider, version: '1.1.0', platforms: [CURRENT_PLATFORM], key: null })
    const next = await exportFromNewMirror(other, [provider, '1.1.0'], 'next.tar')
    await using sealed = await startSealed(WHEN_LISTED)
    const outcomes: string[] = []
    for (const path of [unsigned, signed, next]) outcomes.push(...Object.values(await importInto(sealed, path)))
    expect(outcomes).toEqual(['done', 'held', 'SIGNATURE_REQUIRED'])
  })

  test('a re-released version replaces imported checksums for which no archive was cached', async () => {
    await using other = await startOrigin()
    const provider = 'acme/anew'
    const platforms = ['linux_amd64', 'linux_arm64']
    const first = await other.publish({ provider, version: '1.0.0', platforms: [...platforms, 'darwin_arm64'] })
    const [same, , changed] = await Promise.all(first.packages.map((each) => each.bytes()))
    const whole = await exportFromNewMirror(other, [provider, '1.0.0'], 'first.tar')
    const withoutArchives = await tamperWithExport((entries) => {
      const isArchive = (at: number) => JSON.stringify(entries[at - 1]).includes('"archives"')
      return entries.map((entry, at) =>
        entry.kind === 'blob' && isArchive(at) ? { ...entry, bytes: Buffer.from('damaged') } : entry,
      )
    }, whole)
    await using sealed = await startSealed()
    expect(new Set(Object.values(await importInto(sealed, withoutArchives)))).toEqual(new Set(['CHECKSUM_MISMATCH']))
    const archive = (platform: string) => (platform === 'linux_amd64' ? same : changed) ?? Buffer.alloc(0)
    await other.publish({ provider, version: '1.0.0', platforms, archive })
    const anew = await exportFromNewMirror(other, [provider, '1.0.0'], 'anew.tar')
    expect(Object.values(await importInto(sealed, anew))).toEqual(['done', 'done'])
  })

  test('import rejects an archive that is larger than maxArchiveSize', async () => {
    await using sealed = await startSealed({ archives: { maxArchiveSize: '100B' } })
    expect(await importInto(sealed)).toMatchObject({ [ITEM]: 'UPSTREAM_TOO_LARGE' })
  })

  test.each([
    ['implausibly large checksum files', () => tamperWithExport(withOversizedChecksums)],
    ['an implausibly long name', () => tamperWithExport((entries) => entries.map(withLongName))],
  ])('import rejects an export with %s', async (_, alter) => {
    const path = await alter()
    expect(await run(online, 'import', path)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('not a complete export'),
    })
  })

  test('import rejects a version that is cached with different content, until it is purged with --forget', async () => {
    await using other = await startOrigin()
    for (let generation = 1; generation <= 2; generation++) {
      await other.publish({ provider: 'acme/widget', version: '1.0.0' })
    }
    await using mirror = await startMirror({ origin: other })
    const first = await mirror.archive('acme/widget', '1.0.0', CURRENT_PLATFORM)
    expect(await importInto(mirror)).toMatchObject({ [ITEM]: 'RELEASE_CHANGED', [OTHER_ITEM]: 'done' })
    expect((await mirror.archive('acme/widget', '1.0.0', CURRENT_PLATFORM)).body).toEqual(first.body)
    expect((await run(mirror, 'import', file)).stdout).toContain('purge this version with --forget and import it again')
    await run(mirror, 'purge', WIDGET, '1.0.0', '--forget', '--yes')
    expect(await importInto(mirror)).toMatchObject({ [ITEM]: 'done' })
  })

  test('import rejects a module whose archive was replaced', async () => {
    const [{ module = '', version = '' } = {}] = modules
    await using source = await TempSourceDirectory.create({ 'main.tf': '# something else' })
    const bytes = source.run('tar', '-cz', 'main.tf')
    const path = await tamperWithExport((entries) => {
      const at = entries.findIndex((entry) => entry.kind === 'record' && entry.key.join('/').includes(module))
      return entries.map((entry, index) => {
        return index === at + 1 && entry.kind === 'blob' ? { ...entry, bytes } : entry
      })
    })
    await using sealed = await startSealed()
    expect(await importInto(sealed, path)).toMatchObject({
      [`${REGISTRY_HOST}/${module} ${version}`]: 'CHECKSUM_MISMATCH',
    })
  })

  test('import rejects items from origins that are not allowed', async () => {
    await using sealed = await startMirror({
      origin: { hosts: ['other.example.test'], address: origin.address, caPem: origin.caPem },
      config: { mode: 'sealed' },
    })
    expect(new Set(Object.values(await importInto(sealed)))).toEqual(new Set(['ORIGIN_NOT_ALLOWED']))
  })

  test('a truncated export imports its complete items, and the next import adds the rest', async () => {
    const whole = await readFile(file)
    await using sealed = await startSealed()
    const path = join(directory, 'cut.tar')
    for (const part of [0.3, 0.6, 0.9]) {
      await writeFile(path, whole.subarray(0, Math.floor(part * whole.length)))
      const { code, stderr } = await run(sealed, 'import', path)
      expect([code, stderr]).toEqual([1, expect.stringContaining('not a complete export')])
    }
    const outcomes = Object.values(await importInto(sealed))
    expect(new Set(outcomes)).toEqual(new Set(['held', 'done']))
  })

  test('import accepts a gzipped export, and tells the user to unpack a zip instead of reporting damage', async () => {
    const path = join(directory, 'wrapped')
    await writeFile(path, gzipSync(await readFile(file)))
    expect(await importInto(online, path)).toMatchObject({ [ITEM]: 'held' })
    await writeFile(path, (await online.archive('acme/widget', '1.0.0', CURRENT_PLATFORM)).body)
    const { code, stderr } = await run(online, 'import', path)
    expect([code, stderr]).toEqual([1, expect.stringContaining('unpack, decrypt or join it first')])
    expect(stderr).not.toMatch(/damage|SHA-256/)
  })

  test('an import that the client aborts is audited as an invalid request, and logs no error', async () => {
    await using sealed = await startSealed()
    const { send, ...where } = getAdminEndpoint(sealed)
    const authorization = `Bearer ${await readAdminToken(sealed)}`
    const headers = { authorization, 'content-length': String((await stat(file)).size) }
    const request = send({ ...where, method: 'POST', path: '/admin/api/v1/import', agent: false, headers })
    request.on('error', () => undefined)
    const sent = Promise.withResolvers<void>()
    request.write((await readFile(file)).subarray(0, 20_000), () => sent.resolve())
    await sent.promise
    await expect.poll(() => readdir(join(sealed.dataDir, 'records/providers'))).not.toEqual([])
    request.destroy()
    const audit = () => readFile(join(sealed.dataDir, 'state/journals/audit.ndjson'), 'utf8')
    await expect.poll(audit).toMatch(/"action":"import".*"code":"REQUEST_INVALID"/)
    expect(sealed.logLines.filter(({ level }) => level === 'error')).toEqual([])
  })

  test.each([
    ['a JSON file', Buffer.from('{}'), 'it is not a tar file'],
    ['an empty file', Buffer.alloc(0), 'not a complete export'],
    ['a file of zeros', Buffer.alloc(100_000), 'it is not a tar file'],
  ])('import reports that %s is not an export', async (_, bytes, reason) => {
    const path = join(directory, 'foreign.tar')
    await writeFile(path, bytes)
    expect(await run(online, 'import', path)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(reason),
    })
  })
})

/** Nine platforms, each with its own SHA256SUMS of the largest size that an origin may send. */
function withOversizedChecksums(entries: Entries): Entries {
  const release = entries.find((entry) => entry.kind === 'record' && entry.key.at(-1) === 'release')
  if (release?.kind !== 'record') throw new Error('there is no release')
  const document = ProviderReleaseRecord.parse(release.document)
  const [platform] = Object.values(document.platforms)
  const blobs = Array.from({ length: 9 }, (_, at) => {
    const bytes = Buffer.alloc(4_000_000, at)
    return { kind: 'blob' as const, digest: createHash('sha256').update(bytes).digest('hex'), bytes }
  })
  const platforms = blobs.map(({ digest: sums }, at) => {
    return [`os_arch${at}`, { ...platform, authentication: { ...platform?.authentication, sums } }]
  })
  return [{ ...release, document: { ...document, platforms: Object.fromEntries(platforms) } }, ...blobs]
}

function withLongName(entry: Entries[number]): Entries[number] {
  if (entry.kind === 'blob') return entry
  return { ...entry, document: JSON.parse(JSON.stringify(entry.document).replaceAll('acme/', `${'a'.repeat(1_000)}/`)) }
}

/** Adds hashes to all download metadata, as an OpenTofu registry does. */
function withHashes(document: unknown, hashes: readonly string[]): unknown {
  const packages = { [CURRENT_PLATFORM]: { hashes } }
  return JSON.parse(JSON.stringify(document), (key, value) => (key === 'document' ? { ...value, packages } : value))
}

function withoutKeys(document: unknown): unknown {
  return JSON.parse(JSON.stringify(document, (key, value) => (key === 'signingKeys' ? undefined : value)))
}
