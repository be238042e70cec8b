import { cp, mkdir, mkdtemp, mkdtempDisposable, readdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { PublishedPackage } from '../../../fixtures/origin/release.ts'
import { requestDownloadMetadata } from '../../../fixtures/registry-client.ts'
import { type CommandResult, runCommand } from '../../../fixtures/run-command.ts'
import { CURRENT_PLATFORM, createWorkspace, terraformAvailable } from '../../../fixtures/terraform-cli.ts'

/**
 * Imports and exports directories in the layout of `terraform providers mirror`. Such a directory has nothing that
 * proves its archives authentic.
 */

const PLATFORM = CURRENT_PLATFORM
const WIDGET = `${REGISTRY_HOST}/acme/widget`
const FILE = `${WIDGET}/terraform-provider-widget_1.0.0_${PLATFORM}.zip`
const ITEM = `${WIDGET} 1.0.0 ${PLATFORM}`

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let published: PublishedPackage
let online: TestMirror
let root: string
/** The exported directory for `acme/widget` 1.0.0. */
let directory: string

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  root = opened.use(await mkdtempDisposable(join(tmpdir(), 'test-folder-'))).path
  directory = join(root, 'providers')
  published = (await origin.publish({ provider: 'acme/widget', version: '1.0.0' })).package(PLATFORM)
  await origin.publish({ provider: 'acme/widget', version: '1.1.0' })
  online = opened.use(await startMirror({ origin }))
  for (const version of ['1.0.0', '1.1.0']) await online.archive('acme/widget', version, PLATFORM)
  expect(await run(online, 'export', directory, `${WIDGET} 1.0.0`, '--layout', 'mirror')).toMatchObject({ code: 0 })
})
afterAll(() => opened.disposeAsync())

function run({ adminUrl, dataDir }: TestMirror, ...args: string[]): Promise<CommandResult> {
  const state = join(dataDir, 'state')
  const secrets = ['--token-file', join(state, 'admin-token'), '--ca-file', join(state, 'tls/ca.pem')]
  return runCommand([...args, '--server', adminUrl, ...secrets])
}

function startSealed(): Promise<TestMirror> {
  return startMirror({ origin, config: { mode: 'sealed' } })
}

async function importDirectory(mirror: TestMirror, path = directory, ...args: string[]) {
  const { stdout, code } = await run(mirror, 'import', path, '--json', ...args)
  const [item] = JSON.parse(stdout).items
  return { exitCode: code, ...item }
}

async function writeLock(...hashes: string[]): Promise<string> {
  const path = join(root, `${hashes.length}-${hashes[0]?.slice(3, 9)}.hcl`)
  const lines = hashes.map((hash) => `    "${hash}",\n`).join('')
  await writeFile(path, `provider "${WIDGET}" {\n  version = "1.0.0"\n  hashes = [\n${lines}  ]\n}\n`)
  return path
}

async function readMetadata(name: string): Promise<Record<string, Record<string, { url: string; hashes: string[] }>>> {
  return JSON.parse(await readFile(join(directory, WIDGET, name), 'utf8'))
}

test('export --layout mirror writes a "providers mirror" directory, and a later export adds to it', async () => {
  expect((await readFile(join(directory, FILE))).equals(await published.bytes())).toBe(true)
  const { archives } = await readMetadata('1.0.0.json')
  expect(archives).toEqual({
    [PLATFORM]: {
      url: `terraform-provider-widget_1.0.0_${PLATFORM}.zip`,
      hashes: [`zh:${published.sha256}`, expect.stringMatching(/^h1:/)],
    },
  })
  const both = join(root, 'both')
  for (const version of ['1.0.0', '1.1.0']) {
    expect((await run(online, 'export', both, `${WIDGET} ${version}`, '--layout', 'mirror')).code).toBe(0)
  }
  expect(JSON.parse(await readFile(join(both, WIDGET, 'index.json'), 'utf8'))).toEqual({
    versions: { '1.0.0': {}, '1.1.0': {} },
  })
  expect((await readdir(join(both, WIDGET))).filter((name) => name.endsWith('.partial'))).toEqual([])
})

test.runIf(terraformAvailable() !== undefined)(
  'terraform installs from an exported directory as a filesystem mirror',
  async () => {
    await using workspace = await createWorkspace({
      providers: { widget: { source: WIDGET } },
      cliConfig: `provider_installation {\n  filesystem_mirror {\n    path = ${JSON.stringify(directory)}\n  }\n}\n`,
    })
    const { output } = await workspace.run(['init'])
    expect(await workspace.installed(), output).toEqual([`${WIDGET}/1.0.0/${PLATFORM}`])
  },
)

test("archives from a mirror directory are imported if they match the origin's checksums", async () => {
  await using mirror = await startMirror({ origin })
  expect(await importDirectory(mirror)).toMatchObject({ exitCode: 0, item: ITEM, outcome: 'done' })
  expect(await importDirectory(mirror)).toMatchObject({ exitCode: 0, outcome: 'held' })
  const { body, headers } = await mirror.archive('acme/widget', '1.0.0', PLATFORM)
  expect([body.equals(await published.bytes()), headers['terramirror-cache']]).toEqual([true, 'hit'])
})

test('a modified archive in a mirror directory is rejected on import', async () => {
  const altered = join(root, 'altered')
  await cp(directory, altered, { recursive: true })
  await writeFile(join(altered, FILE), Buffer.concat([await published.bytes(), Buffer.from('x')]))
  await using mirror = await startMirror({ origin })
  expect(await importDirectory(mirror, altered)).toMatchObject({
    exitCode: 1,
    outcome: 'failed',
    code: 'CHECKSUM_MISMATCH',
  })
  const blobs = await readdir(join(mirror.dataDir, 'blobs'), { recursive: true })
  expect(blobs.filter((name) => name.includes(published.sha256))).toEqual([])
})

test('a sealed mirror imports a mirror directory only with checksums from an earlier import or a lock file', async () => {
  await using mirror = await startSealed()
  const rejected = await run(mirror, 'import', directory)
  expect([rejected.code, rejected.stdout]).toEqual([1, expect.stringMatching(/CHECKSUM_MISSING/)])
  expect(rejected.stdout).toContain('--lock-file')
  const wrong = await writeLock(`zh:${'0'.repeat(64)}`)
  expect((await run(mirror, 'import', directory, '--lock-file', wrong)).stdout).toContain('CHECKSUM_MISMATCH')

  const lock = await writeLock(`zh:${published.sha256}`, `zh:${'0'.repeat(64)}`)
  expect(await importDirectory(mirror, directory, '--lock-file', lock)).toMatchObject({ exitCode: 0, outcome: 'done' })
  expect((await mirror.archive('acme/widget', '1.0.0', PLATFORM)).body.equals(await published.bytes())).toBe(true)
  expect((await run(mirror, 'show', 'acme/widget', '1.0.0')).stdout).toMatch(/authenticated +by a lock file/)
  // Clients of the registry protocol install nothing without signed checksums.
  const download = `/v1/providers/${WIDGET}/1.0.0/download/${PLATFORM.replace('_', '/')}`
  const metadata = (await mirror.request(download)).json()
  const follow = (link: string) => mirror.request(new URL(link, `https://localhost${download}`).pathname)
  expect(String((await follow(metadata.shasums_url)).body)).toBe(`${published.sha256}  ${metadata.filename}\n`)
  expect((await follow(metadata.shasums_signature_url)).status).toBe(200)

  const tar = join(root, 'export.tar')
  expect((await run(online, 'export', tar, WIDGET)).code).toBe(0)
  await using other = await startSealed()
  expect((await run(other, 'import', tar)).code).toBe(0)
  expect((await run(other, 'purge', WIDGET, '--yes')).code).toBe(0)
  expect(await importDirectory(other)).toMatchObject({ exitCode: 0, outcome: 'done' })
})

test('after any number of exports, a provider from a lock file is signed, and a merely unsigned one is not', async () => {
  const withSignatures = (signatures: string) => ({ origins: { [REGISTRY_HOST]: { verification: { signatures } } } })
  const countKeys = async (mirror: TestMirror, provider: string) => {
    const response = await requestDownloadMetadata(mirror, provider, '1.0.0', PLATFORM)
    expect(response.status).toBe(200)
    return response.json().signing_keys?.gpg_public_keys.length ?? 0
  }
  await using registry = await startOrigin()
  await registry.publish({
    provider: 'acme/unsigned',
    version: '1.0.0',
    document: ({ os, arch, filename, download_url, shasum }) => ({ os, arch, filename, download_url, shasum }),
  })
  await using mirrors = new AsyncDisposableStack()
  let mirror = mirrors.use(await startMirror({ origin: registry, config: withSignatures('whenListed') }))
  expect((await mirror.archive('acme/unsigned', '1.0.0', PLATFORM)).status).toBe(200)
  await importDirectory(mirror, directory, '--lock-file', await writeLock(`zh:${published.sha256}`))

  for (const name of ['first.tar', 'second.tar']) {
    expect((await run(mirror, 'export', join(root, name))).code).toBe(0)
    mirror = mirrors.use(await startMirror({ origin, config: { ...withSignatures('whenListed'), mode: 'sealed' } }))
    expect((await run(mirror, 'import', join(root, name))).code).toBe(0)
    expect([await countKeys(mirror, 'acme/widget'), await countKeys(mirror, 'acme/unsigned')]).toEqual([1, 0])
  }
  await mirror.reload({ ...withSignatures('required'), mode: 'sealed' })
  expect(await countKeys(mirror, 'acme/widget')).toBe(0)
})

test('import accepts an h1: hash from a lock file inside the mirror directory', async () => {
  const { archives } = await readMetadata('1.0.0.json')
  const h1 = archives?.[PLATFORM]?.hashes.find((hash) => hash.startsWith('h1:')) ?? ''
  const copy = join(root, 'with-lock')
  await cp(directory, copy, { recursive: true })
  await cp(await writeLock(h1), join(copy, '.terraform.lock.hcl'))
  await using mirror = await startSealed()
  expect(await importDirectory(mirror, copy)).toMatchObject({ exitCode: 0, outcome: 'done' })
})

test('import names each provider that clients find in a directory but it skips, and fails unless it has --no-strict', async () => {
  const mixed = join(root, 'mixed')
  await cp(directory, mixed, { recursive: true })
  for (const version of ['1.0.0', '1.1.0']) await mkdir(join(mixed, WIDGET, version, PLATFORM), { recursive: true })
  await writeFile(join(mixed, WIDGET, '1.1.0', 'linux_386.lock'), '')
  expect((await run(online, 'import', mixed)).stdout).toBe(`${WIDGET} 1.1.0 ${PLATFORM}\n1 already cached\n`)
  await symlink(PLATFORM, join(mixed, WIDGET, '1.1.0', 'windows_386'))
  await symlink(join(mixed, FILE), join(mixed, FILE.replace('1.0.0', '1.2.0')))
  await cp(join(mixed, FILE), join(mixed, FILE.replace('1.0.0', '1.3.0').replace('acme', 'Acme')))
  expect(await run(online, 'import', mixed, '--no-strict')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('--from-file'),
  })
  const { code, stdout } = await run(online, 'import', mixed, '--json')
  const skipped = [`1.1.0 ${PLATFORM}`, '1.1.0 windows_386', `1.2.0 ${PLATFORM}`, `1.3.0 ${PLATFORM}`].map(
    (each) => `${WIDGET} ${each}`,
  )
  expect([code, JSON.parse(stdout)]).toMatchObject([1, { items: [{ item: ITEM }], skipped }])
})

test('importing a plugin cache fails, and prints only the lines for warm', async () => {
  const cache = join(root, 'cache')
  await mkdir(join(cache, WIDGET, '1.0.0', PLATFORM), { recursive: true })
  expect(await run(online, 'import', cache)).toMatchObject({ code: 1, stdout: `${ITEM}\n` })
  expect(JSON.parse((await run(online, 'import', cache, '--json')).stdout).skipped).toEqual([ITEM])
})

test('importing a directory with another layout fails, and the error names the expected layout', async () => {
  const empty = await mkdtemp(join(root, 'empty-'))
  expect(await run(online, 'import', empty)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('providers mirror'),
  })
})
