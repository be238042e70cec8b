import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { mkdir, mkdtempDisposable, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { gzipSync } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import type { ImportedItem } from '../../../../src/admin-api/transfer.ts'
import { Release as ReleaseRecord } from '../../../../src/server/mirror/providers/release-record.ts'
import type { DirectoryEntry } from '../../../../src/server/store/directory-entry.ts'
import { packDirectory, unpackDirectory } from '../../../../src/server/store/disk/directory-archive.ts'
import { readToken, targetOf } from '../../../fixtures/admin-client.ts'
import { SourceFolder } from '../../../fixtures/archive-fixture.ts'
import { blobFile } from '../../../fixtures/cached-archive.ts'
import { GitRepository } from '../../../fixtures/git-source-fixture.ts'
import { type MirrorOptions, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { HOST } from '../../../fixtures/mirror-workspace.ts'
import { createModuleWorkspace, fetchModule, init } from '../../../fixtures/module-client.ts'
import { gitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { JsonDocument, Release } from '../../../fixtures/origin/release.ts'
import { publishSampleModules, type SampleModule } from '../../../fixtures/origin/sample-modules.ts'
import { type CommandRun, runCommand } from '../../../fixtures/run-command.ts'
import { CURRENT_PLATFORM, terraformAvailable } from '../../../fixtures/terraform-cli.ts'

/*
 * What one mirror exports, another one takes in that reaches no origin.
 */

const WIDGET = `${HOST}/acme/widget`
const ITEM = `${WIDGET} 1.0.0 ${CURRENT_PLATFORM}`
const SECRET = 'signed-link-secret'
const WHEN_LISTED = { verification: { signatures: 'whenListed' } }

let opened: AsyncDisposableStack
let folder: string
let origin: TestOrigin
let widget: Release
let modules: readonly SampleModule[]
let online: TestMirror
/** Everything that `online` has cached. */
let file: string

beforeAll(async () => {
  opened = new AsyncDisposableStack()
  folder = opened.use(await mkdtempDisposable(join(tmpdir(), 'test-transfer-'))).path
  origin = opened.use(await startOrigin())
  widget = await origin.publish({ provider: 'acme/widget', version: '1.0.0', document: signLinks })
  await origin.publish({ provider: 'acme/gadget', version: '2.0.0' })
  modules = await publishSampleModules(origin, opened)
  online = opened.use(await startMirror({ origin, config: { origins: { [HOST]: { allowPrivateAddresses: true } } } }))
  for (const provider of ['acme/widget', 'acme/gadget']) {
    const version = provider === 'acme/widget' ? '1.0.0' : '2.0.0'
    expect((await online.archive(provider, version, CURRENT_PLATFORM)).status).toBe(200)
  }
  for (const { module, version } of modules) await fetchModule(online, module, version)
  file = join(folder, 'all.tar')
  expect(await run(online, 'export', file)).toMatchObject({ code: 0, stdout: expect.stringContaining('SHA-256') })
})
afterAll(() => opened.disposeAsync())

const signLinks = (document: JsonDocument): JsonDocument => ({
  ...document,
  download_url: `${document.download_url}?signature=${SECRET}`,
  shasums_url: `${document.shasums_url}?signature=${SECRET}`,
  shasums_signature_url: `${document.shasums_signature_url}?signature=${SECRET}`,
  note: `see https://user:${SECRET}@docs.example.test/`,
})

/** Runs a command against the admin API of a mirror. */
function run({ adminUrl, dataDir }: TestMirror, ...args: string[]): Promise<CommandRun> {
  const state = join(dataDir, 'state')
  const secrets = ['--token-file', join(state, 'admin-token'), '--ca-file', join(state, 'tls/ca.pem')]
  return runCommand([...args, '--server', adminUrl, ...secrets])
}

function startSealed(more: MirrorOptions['config'] = {}): Promise<TestMirror> {
  return startMirror({ origin, config: { mode: 'sealed', ...more } })
}

async function importInto(mirror: TestMirror, from = file): Promise<Record<string, string>> {
  const { stdout, stderr } = await run(mirror, 'import', from, '--json')
  expect(stdout, stderr).not.toBe('')
  const { items }: { items: ImportedItem[] } = JSON.parse(stdout)
  return Object.fromEntries(items.map(({ item, outcome, code }) => [item, code ?? outcome]))
}

type Entries = ((DirectoryEntry & { kind: 'record' }) | { kind: 'blob'; digest: string; bytes: Buffer })[]

/** An export after somebody has changed it. */
async function altered(change: (entries: Entries) => Entries, from = file): Promise<string> {
  const entries: Entries = []
  for await (const entry of unpackDirectory(createReadStream(from))) {
    if (entry.kind === 'record') entries.push(entry)
    else entries.push({ ...entry, bytes: Buffer.concat(await Array.fromAsync(entry.bytes)) })
  }
  const path = join(folder, 'altered.tar')
  const next = change(entries).map((entry) =>
    entry.kind === 'record' ? entry : { ...entry, size: entry.bytes.length, bytes: [entry.bytes] },
  )
  await writeFile(path, packDirectory(Readable.from(next)))
  return path
}

/** What a mirror has of a version that it fetches now, as a file of this name. */
async function exportAnew(from: TestOrigin, [provider, version]: [string, string], name: string): Promise<string> {
  await using mirror = await startMirror({ origin: from, config: WHEN_LISTED })
  const platforms = Object.keys((await mirror.version(provider, version)).json().archives)
  for (const platform of platforms) expect((await mirror.archive(provider, version, platform)).status).toBe(200)
  const path = join(folder, name)
  expect(await run(mirror, 'export', path)).toMatchObject({ code: 0 })
  return path
}

/** As one does it who knows the format: other bytes for a blob, and its new digest wherever the old one stands. */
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

describe('what one mirror exports', () => {
  test.skipIf(terraformAvailable() === undefined)(
    'is installed by the real CLI from one that reaches no origin: providers and modules',
    async () => {
      await using inside = await startSealed()
      const items = await importInto(inside)
      expect(Object.keys(items)).toHaveLength(2 + modules.length)
      expect(new Set(Object.values(items))).toEqual(new Set(['done']))
      const asked = origin.requests.length
      const calls = modules.map(({ module, version }) => [
        module.split('/')[1],
        { source: `${HOST}/${module}`, version },
      ])
      await using workspace = await createModuleWorkspace(inside, Object.fromEntries(calls))
      const required = { widget: { source: WIDGET }, gadget: { source: `${HOST}/acme/gadget` } }
      const providers = JSON.stringify({ terraform: { required_providers: required } })
      await writeFile(join(workspace.dir, 'providers.tf.json'), providers)
      await init(workspace, inside)
      expect(await workspace.installed()).toHaveLength(2)
      expect(origin.requests).toHaveLength(asked)
    },
  )

  test('is there once, however often it is imported', async () => {
    await using inside = await startSealed()
    await importInto(inside)
    const stored = () => readdir(join(inside.dataDir, 'blobs'), { recursive: true })
    const before = await stored()
    expect(new Set(Object.values(await importInto(inside)))).toEqual(new Set(['held']))
    expect(await stored()).toEqual(before)
  })

  test('is a data folder when it is unpacked', async () => {
    const data = join(folder, 'unpacked/data')
    await mkdir(data, { recursive: true })
    expect(spawnSync('tar', ['-xf', file, '-C', data]).status).toBe(0)
    await using inside = await startMirror({ origin, folder: join(folder, 'unpacked'), config: { mode: 'sealed' } })
    expect((await inside.archive('acme/widget', '1.0.0', CURRENT_PLATFORM)).status).toBe(200)
    for (const { module, version } of modules) await fetchModule(inside, module, version)
  })

  test('contains no secret of a link', async () => {
    expect((await online.version('acme/widget', '1.0.0')).status).toBe(200)
    expect((await readFile(file)).includes(SECRET)).toBe(false)
  })

  test('is what was chosen: by name, by a set of pins, by age', async () => {
    await run(online, 'pin', 'set', 'release', `${HOST}/acme/gadget 2.0.0`, `${HOST}/acme/absent 1.0.0`)
    const { stderr } = await run(online, 'export', join(folder, 'part.tar'), '--pins', 'release')
    expect(stderr.match(/\S+ \S+ is left out/g)).toEqual([`${HOST}/acme/absent 1.0.0 is left out`])
    const count = async (...args: string[]) => {
      const { code, stdout, stderr } = await run(online, 'export', join(folder, 'part.tar'), ...args, '--json')
      expect(code, stderr).toBe(0)
      return JSON.parse(stdout).items
    }
    expect(await count(WIDGET)).toBe(1)
    expect(await count('acme/widget')).toBe(1)
    expect(await count('--pins', 'release')).toBe(1)
    const setAt = new Date().toISOString()
    await run(online, 'pin', 'set', 'later', `${HOST}/acme/gadget 2.0.0`)
    const recent = await run(online, 'export', join(folder, 'part.tar'), '--pins', 'later', '--since', setAt)
    expect(recent.stderr).toContain('--since leaves out 1 pinned item')
    expect(await count('--since', '1h')).toBe(2 + modules.length)
    const none = [[WIDGET, '--pins', 'release'], ['acme/typo'], ['--since', '2999-01-01'], ['--pins', 'nothing']]
    for (const args of none) {
      expect(await run(online, 'export', join(folder, 'none.tar'), ...args), args.join(' ')).toMatchObject({ code: 1 })
    }
    expect(await readdir(folder)).not.toContain('none.tar')
    expect(await run(online, 'export', join(folder, 'none.tar'), '--since', '05/12/2026')).toMatchObject({ code: 2 })
  })

  test('has only the version or platform that was named, not those that begin alike', async () => {
    await using mirror = await startMirror({ origin })
    const platforms = ['linux_arm', 'linux_arm64']
    const versions = ['1.2.1', '1.2.10', '1.2.1-rc1']
    for (const version of versions) await origin.publish({ provider: 'acme/alike', version, platforms })
    for (const version of versions)
      for (const platform of platforms) expect((await mirror.archive('acme/alike', version, platform)).status).toBe(200)
    const exportOf = (...words: string[]) => run(mirror, 'export', join(folder, 'alike.tar'), ...words)
    expect((await exportOf('acme/alike', '1.2.1')).stdout).toContain('exported 2 items')
    expect((await exportOf('acme/alike', '1.2.1', 'linux_arm')).stdout).toContain('exported 1 item')
    expect((await exportOf(`${HOST}/acme/alike`, '1.2.')).stdout).toContain('exported 6 items')
    expect((await exportOf('acme/alike', 'acme/widget')).stderr).toContain('name one item')
  })

  test('is whole, also where files of it were lost: they are fetched again', async () => {
    await using mirror = await startMirror({ origin })
    await mirror.archive('acme/widget', '1.0.0', CURRENT_PLATFORM)
    for (const bytes of [await widget.package(CURRENT_PLATFORM).bytes(), widget.sums]) {
      await rm(blobFile(mirror, createHash('sha256').update(bytes).digest('hex')))
    }
    const part = join(folder, 'restored.tar')
    expect(await run(mirror, 'export', part)).toMatchObject({ code: 0 })
    await using inside = await startSealed()
    expect(await importInto(inside, part)).toEqual({ [ITEM]: 'done' })
  })

  test('is not written at all where that is not possible, and the reason is reported', async () => {
    await using inside = await startSealed()
    await importInto(inside)
    await rm(blobFile(inside, widget.package(CURRENT_PLATFORM).sha256))
    const part = join(folder, 'lost.tar')
    const { code, stderr } = await run(inside, 'export', part)
    expect([code, stderr]).toEqual([1, expect.stringContaining(ITEM)])
    expect(await readdir(folder)).not.toContainEqual(expect.stringMatching(/^lost/))
  })

  test('is torn where it cannot go on, so that nobody takes it for whole; the log alone says why', async () => {
    await using inside = await startSealed()
    await importInto(inside)
    await rm(blobFile(inside, createHash('sha256').update(widget.sums).digest('hex')))
    const told = vi.spyOn(console, 'error')
    const { code, stderr } = await run(inside, 'export', join(folder, 'torn.tar'))
    expect([code, stderr]).toEqual([1, expect.stringContaining("check the mirror's log")])
    expect(await readdir(folder)).not.toContainEqual(expect.stringMatching(/^torn/))
    await expect.poll(() => inside.logText).toMatch(/"route":"\/admin\/api\/v1\/export".*this mirror is sealed/)
    expect(told).not.toHaveBeenCalled()
  })

  test.skipIf(gitHttpBackend() === undefined)('takes no branch back when it is older than what is cached', async () => {
    await using repository = await GitRepository.make()
    const module = 'acme/branch/aws'
    origin.serveGit('acme/branch', repository)
    const location = `git::https://${HOST}/git/acme/branch.git?ref=main`
    origin.publishModule({ module, version: '1.0.0', location })
    const exports: string[] = []
    for (const content of ['# old', '# new']) {
      await repository.commit({ 'main.tf': content })
      await using mirror = await startMirror({
        origin,
        config: { origins: { [HOST]: { allowPrivateAddresses: true } } },
      })
      await fetchModule(mirror, module, '1.0.0')
      exports.push(join(folder, `branch-${exports.length}.tar`))
      expect(await run(mirror, 'export', exports.at(-1) ?? '')).toMatchObject({ code: 0 })
    }
    await using inside = await startSealed()
    const outcomes: string[] = []
    for (const path of [...exports, ...exports]) outcomes.push(...Object.values(await importInto(inside, path)))
    await using newestFirst = await startSealed()
    for (const path of exports.toReversed()) outcomes.push(...Object.values(await importInto(newestFirst, path)))
    expect(outcomes).toEqual(['done', 'done', 'held', 'held', 'done', 'held'])
  })

  const flipBytes = async (path: string) => {
    const bytes = await readFile(path)
    await rm(path)
    await writeFile(path, bytes.reverse())
  }

  test.each([
    ['lost', (path: string) => rm(path)],
    ['damaged', flipBytes],
  ])('repairs a mirror whose archives, modules and evidence are %s', async (_, damage) => {
    await using inside = await startSealed()
    await importInto(inside)
    const whole = await readdir(join(inside.dataDir, 'blobs'), { recursive: true })
    for (const name of whole) if (/[0-9a-f]{64}$/.test(name)) await damage(join(inside.dataDir, 'blobs', name))
    expect(new Set(Object.values(await importInto(inside)))).toEqual(new Set(['done']))
    expect((await readdir(join(inside.dataDir, 'blobs'), { recursive: true })).toSorted()).toEqual(whole.toSorted())
    expect((await inside.archive('acme/widget', '1.0.0', CURRENT_PLATFORM)).status).toBe(200)
  })
})

describe('what is brought from elsewhere is believed no more than an origin', () => {
  const OTHER_ITEM = `${HOST}/acme/gadget 2.0.0 ${CURRENT_PLATFORM}`

  test('an archive with other bytes is refused, and all others are taken', async () => {
    const { sha256 } = widget.package(CURRENT_PLATFORM)
    const path = await altered((entries) =>
      entries.map((entry) =>
        entry.kind === 'blob' && entry.digest === sha256
          ? { ...entry, bytes: Buffer.from(entry.bytes).reverse() }
          : entry,
      ),
    )
    await using inside = await startSealed()
    expect(await importInto(inside, path)).toMatchObject({ [ITEM]: 'CHECKSUM_MISMATCH', [OTHER_ITEM]: 'done' })
    expect((await inside.version('acme/widget', '1.0.0')).json()).toEqual({ archives: {} })
  })

  test('SHA256SUMS that were changed are refused, with all that stands on them', async () => {
    const sums = createHash('sha256').update(widget.sums).digest('hex')
    const path = await altered((entries) =>
      replaceBlob(entries, sums, (text) => Buffer.concat([text, Buffer.from(`${'a'.repeat(64)}  more.zip\n`)])),
    )
    await using inside = await startSealed()
    expect(await importInto(inside, path)).toMatchObject({ [ITEM]: 'SIGNATURE_INVALID', [OTHER_ITEM]: 'done' })
  })

  test('a release whose keys were left out is refused where signatures are required', async () => {
    const isKeys = (entry: Entries[number]) => entry.kind === 'blob' && entry.bytes.includes('BEGIN PGP PUBLIC KEY')
    const path = await altered((entries) =>
      entries
        .filter((entry) => !isKeys(entry))
        .map((entry) => (entry.kind === 'blob' ? entry : { ...entry, document: withoutKeys(entry.document) })),
    )
    await using inside = await startSealed()
    expect(await importInto(inside, path)).toMatchObject({ [ITEM]: 'SIGNATURE_REQUIRED' })
  })

  test('hashes that nobody has signed are not taken from a file', async () => {
    const hashes = [`h1:${Buffer.alloc(32).toString('base64')}`]
    const path = await altered((entries) =>
      entries.map((entry) =>
        entry.kind === 'blob' ? entry : { ...entry, document: withHashes(entry.document, hashes) },
      ),
    )
    await using inside = await startSealed()
    expect(await importInto(inside, path)).toMatchObject({ [ITEM]: 'done' })
    const [name = ''] = (await readdir(inside.dataDir, { recursive: true })).filter((each) =>
      /widget.*release\.json$/.test(each),
    )
    const { platforms } = JSON.parse(await readFile(join(inside.dataDir, name), 'utf8'))
    expect(platforms[CURRENT_PLATFORM]).toMatchObject({ statedHashes: [] })
    expect(platforms[CURRENT_PLATFORM]).not.toHaveProperty('packages')
  })

  test('a provider whose release was signed later counts as signed from then on', async () => {
    await using other = await startOrigin()
    const provider = 'acme/late'
    const first = await other.publish({ provider, version: '1.0.0', platforms: [CURRENT_PLATFORM], key: null })
    const bytes = await first.package(CURRENT_PLATFORM).bytes()
    const unsigned = await exportAnew(other, [provider, '1.0.0'], 'unsigned.tar')
    await other.publish({ provider, version: '1.0.0', platforms: [CURRENT_PLATFORM], archive: () => bytes })
    const signed = await exportAnew(other, [provider, '1.0.0'], 'signed.tar')
    await other.publish({ provider, version: '1.1.0', platforms: [CURRENT_PLATFORM], key: null })
    const next = await exportAnew(other, [provider, '1.1.0'], 'next.tar')
    await using inside = await startSealed(WHEN_LISTED)
    const outcomes: string[] = []
    for (const path of [unsigned, signed, next]) outcomes.push(...Object.values(await importInto(inside, path)))
    expect(outcomes).toEqual(['done', 'held', 'SIGNATURE_REQUIRED'])
  })

  test('evidence of which no archive was cached gives way as a whole to a new release', async () => {
    await using other = await startOrigin()
    const provider = 'acme/anew'
    const platforms = ['linux_amd64', 'linux_arm64']
    const first = await other.publish({ provider, version: '1.0.0', platforms: [...platforms, 'darwin_arm64'] })
    const [same, , changed] = await Promise.all(first.packages.map((each) => each.bytes()))
    const whole = await exportAnew(other, [provider, '1.0.0'], 'first.tar')
    const withoutArchives = await altered((entries) => {
      const isArchive = (at: number) => JSON.stringify(entries[at - 1]).includes('"archives"')
      return entries.map((entry, at) =>
        entry.kind === 'blob' && isArchive(at) ? { ...entry, bytes: Buffer.from('damaged') } : entry,
      )
    }, whole)
    await using inside = await startSealed()
    expect(new Set(Object.values(await importInto(inside, withoutArchives)))).toEqual(new Set(['CHECKSUM_MISMATCH']))
    const archive = (platform: string) => (platform === 'linux_amd64' ? same : changed) ?? Buffer.alloc(0)
    await other.publish({ provider, version: '1.0.0', platforms, archive })
    const anew = await exportAnew(other, [provider, '1.0.0'], 'anew.tar')
    expect(Object.values(await importInto(inside, anew))).toEqual(['done', 'done'])
  })

  test('an archive that is larger than this mirror takes is refused', async () => {
    await using inside = await startSealed({ archives: { maxArchiveSize: '100B' } })
    expect(await importInto(inside)).toMatchObject({ [ITEM]: 'UPSTREAM_TOO_LARGE' })
  })

  test.each([
    ['more evidence than any release has', () => altered(withMuchEvidence)],
    ['a name that is longer than any', () => altered((entries) => entries.map(withLongName))],
  ])('%s does not come into the memory of the mirror', async (_, alter) => {
    const path = await alter()
    expect(await run(online, 'import', path)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('not a complete export'),
    })
  })

  test('a version that was published again is refused where the other one is cached', async () => {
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

  test('files of a module that are not those that were exported are refused', async () => {
    const [{ module = '', version = '' } = {}] = modules
    await using source = await SourceFolder.make({ 'main.tf': '# something else' })
    const bytes = source.run('tar', '-cz', 'main.tf')
    const path = await altered((entries) => {
      const at = entries.findIndex((entry) => entry.kind === 'record' && entry.key.join('/').includes(module))
      return entries.map((entry, index) => {
        return index === at + 1 && entry.kind === 'blob' ? { ...entry, bytes } : entry
      })
    })
    await using inside = await startSealed()
    expect(await importInto(inside, path)).toMatchObject({ [`${HOST}/${module} ${version}`]: 'CHECKSUM_MISMATCH' })
  })

  test('what is of no allowed origin is refused', async () => {
    await using inside = await startMirror({
      origin: { hosts: ['other.example.test'], address: origin.address, caPem: origin.caPem },
      config: { mode: 'sealed' },
    })
    expect(new Set(Object.values(await importInto(inside)))).toEqual(new Set(['ORIGIN_NOT_ALLOWED']))
  })

  test('of a file that was cut off, all that is whole is cached, and the rest comes with the next import', async () => {
    const whole = await readFile(file)
    await using inside = await startSealed()
    const path = join(folder, 'cut.tar')
    for (const part of [0.3, 0.6, 0.9]) {
      await writeFile(path, whole.subarray(0, Math.floor(part * whole.length)))
      const { code, stderr } = await run(inside, 'import', path)
      expect([code, stderr]).toEqual([1, expect.stringContaining('not a complete export')])
    }
    const outcomes = Object.values(await importInto(inside))
    expect(new Set(outcomes)).toEqual(new Set(['held', 'done']))
  })

  test('a compressed export is imported, and another wrapper is named without a word of damage', async () => {
    const path = join(folder, 'wrapped')
    await writeFile(path, gzipSync(await readFile(file)))
    expect(await importInto(online, path)).toMatchObject({ [ITEM]: 'held' })
    await writeFile(path, (await online.archive('acme/widget', '1.0.0', CURRENT_PLATFORM)).body)
    const { code, stderr } = await run(online, 'import', path)
    expect([code, stderr]).toEqual([1, expect.stringContaining('unzip FILE')])
    expect(stderr).not.toMatch(/damage|SHA-256/)
  })

  test('a client that leaves in the middle is in the audit, and not as a fault of the mirror', async () => {
    await using inside = await startSealed()
    const { send, ...where } = targetOf(inside)
    const authorization = `Bearer ${await readToken(inside)}`
    const headers = { authorization, 'content-length': String((await stat(file)).size) }
    const request = send({ ...where, method: 'POST', path: '/admin/api/v1/import', agent: false, headers })
    request.on('error', () => undefined)
    const sent = Promise.withResolvers<void>()
    request.write((await readFile(file)).subarray(0, 20_000), () => sent.resolve())
    await sent.promise
    await expect.poll(() => readdir(join(inside.dataDir, 'records/providers'))).not.toEqual([])
    request.destroy()
    const audit = () => readFile(join(inside.dataDir, 'state/journals/audit.ndjson'), 'utf8')
    await expect.poll(audit).toMatch(/"action":"import".*"code":"REQUEST_INVALID"/)
    expect(inside.logLines.filter(({ level }) => level === 'error')).toEqual([])
  })

  test.each([
    ['something else', Buffer.from('{}')],
    ['nothing', Buffer.alloc(0)],
    ['zeros', Buffer.alloc(100_000)],
  ])('%s is reported as no export', async (_, bytes) => {
    const path = join(folder, 'foreign.tar')
    await writeFile(path, bytes)
    expect(await run(online, 'import', path)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('not a complete export'),
    })
  })
})

/** Nine platforms, each with SHA256SUMS of its own that are as large as an origin may give them. */
function withMuchEvidence(entries: Entries): Entries {
  const release = entries.find((entry) => entry.kind === 'record' && entry.key.at(-1) === 'release')
  if (release?.kind !== 'record') throw new Error('there is no release')
  const document = ReleaseRecord.parse(release.document)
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

/** As an origin for OpenTofu states them, in every download document. */
function withHashes(document: unknown, hashes: readonly string[]): unknown {
  const packages = { [CURRENT_PLATFORM]: { hashes } }
  return JSON.parse(JSON.stringify(document), (key, value) => (key === 'document' ? { ...value, packages } : value))
}

function withoutKeys(document: unknown): unknown {
  return JSON.parse(JSON.stringify(document, (key, value) => (key === 'signingKeys' ? undefined : value)))
}
