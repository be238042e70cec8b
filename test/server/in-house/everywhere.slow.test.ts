import { rm, symlink, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { askAdmin } from '../../fixtures/admin-client.ts'
import { operate as run } from '../../fixtures/git-stage.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { createOriginKey } from '../../fixtures/origin/origin-key.ts'
import { useEngine } from '../fleet/fleet.suite.ts'
import { MARKUP, visit } from '../ui/visit.ts'
import {
  directoryWith,
  HOST,
  inHouse,
  moduleFiles,
  NETWORK,
  NO_ORIGIN,
  operate,
  release,
  serve,
  TOOL,
  trusting,
  write,
  zipOf,
} from './in-house-fixture.ts'

const key = await createOriginKey()
const page = { catalog: 'all' }
const MODULES = 'modules/team/network/aws'
const FILES = {
  'README.md': '# Networks for everyone',
  'main.tf': `terraform {\n  required_providers {\n    tool = { source = "${TOOL}" }\n  }\n}
variable "cidr" {\n  type = string\n  description = "${MARKUP}"\n}
output "id" {\n  value = 1\n  description = "Of the network"\n}\n`,
}

async function listRows(mirror: TestMirror): Promise<Record<string, unknown>[]> {
  const list = async (...args: string[]) =>
    JSON.parse((await run(mirror, 'list', '--all', '--json', ...args)).stdout).items
  return [...(await list()), ...(await list('--modules'))]
}

/** Publishes two module versions and a provider, copies in a third version, and checks listings, pages and exports. */
async function expectListedAndExported(publisher: TestMirror, mirror: TestMirror, directory: string): Promise<void> {
  await write(directory, { [`${MODULES}/0.9.0.zip`]: zipOf({ 'main.tf': '# copied' }) })
  for (const version of ['1.0.0', '1.1.0'])
    await operate(publisher, 'publish', await directoryWith(FILES), NETWORK, version)
  await operate(publisher, 'publish', await directoryWith(await release('1.0.0', { sums: key })), TOOL)
  await moduleFiles(mirror, '1.0.0')

  const rows = []
  for (let cursor = ''; cursor !== null; ) {
    const { json } = await askAdmin(mirror, `/modules?published=true&limit=1${cursor && `&cursor=${cursor}`}`)
    rows.push(
      ...[...json.items, ...json.uncached].map((row: Record<string, unknown>) => [row.version, row.cachedAt !== null]),
    )
    cursor = json.next
  }
  expect(rows).toEqual([
    ['0.9.0', false],
    ['1.0.0', true],
    ['1.1.0', false],
  ])
  expect(await operate(mirror, 'list', 'arm64')).toMatch(/^0 .*darwin_arm64 .* no .*linux_arm64/s)
  expect(await operate(mirror, 'show', 'team/network/aws', '1.1.0')).toMatch(/^0 .*published/s)
  const beforeCaching = await listRows(mirror)
  expect(beforeCaching.filter(({ uncached }) => uncached)).toHaveLength(5)

  expect((await visit(mirror, '/browse/modules?q=network')).text).toContain('1.1.0 3 versions')
  const { text, html } = await visit(mirror, `/browse/modules/${NETWORK}`)
  expect(text).toMatch(
    /1 of 3 versions.*team\/tool.*cidr required .* string .*id Of the network.*Networks for everyone/,
  )
  expect(html).not.toContain(MARKUP)
  expect((await visit(mirror, `/browse/modules/${NETWORK}?version=1.0.0`)).text).toContain('cidr required')
  expect((await visit(mirror, `/browse/providers/${TOOL}`)).text).toMatch(/key \w+ .*linux_arm64 [0-9a-f]{64}/)
  // Listing and browsing must not freeze files that someone may still correct.
  expect((await askAdmin(mirror, '/modules')).json.items).toHaveLength(1)

  await write(directory, { [`${MODULES}/0.8.0.zip`]: zipOf({ 'notes.txt': 'not a module' }) })
  const file = join(await directoryWith(), 'all.tar')
  expect(await operate(mirror, 'export', file)).toMatch(/^0 exported 6 items.*0\.8\.0 is left out: .*no \.tf/s)
  // The export has cached them all. A module's size changes when it is packed, and an h1: hash may follow.
  const dates = { cachedAt: expect.any(String), firstSeenAt: expect.any(String) }
  expect(beforeCaching).toMatchObject(
    (await listRows(mirror)).map(({ size: _size, hashes: _hashes, hits: _hits, lastUsedAt: _used, ...row }) => ({
      ...row,
      ...dates,
    })),
  )
  await using sealed = await startMirror({ origin: NO_ORIGIN, config: { mode: 'sealed', origins: { [HOST]: {} } } })
  expect(await operate(sealed, 'import', file)).toMatch(/^0 /)
  expect(await moduleFiles(sealed, '0.9.0')).toEqual({ 'main.tf': '# copied' })
  expect((await sealed.archive(TOOL, '1.0.0', 'linux_arm64')).status).toBe(200)

  await operate(mirror, 'purge', NETWORK, '--yes')
  expect(await operate(mirror, 'export', `${file}.2`, 'team/network/aws', '1.1.0')).toMatch(/^0 exported 1 item/)

  // As after `rsync -a`.
  await write(directory, { [`${MODULES}/0.7.0.zip`]: zipOf({ 'main.tf': '# old' }) })
  await utimes(join(directory, MODULES, '0.7.0.zip'), 1e9, 1e9)
  await expect
    .poll(() => operate(mirror, 'export', `${file}.3`, '--since', '14d', NETWORK, '0.7.0'))
    .toMatch(/^0 exported 1 item/)
}

test('list, show, the catalog and export include in-house versions that are not cached', async () => {
  const directory = await directoryWith()
  await using mirror = await serve(directory, await trusting(key), { page })
  await expectListedAndExported(mirror, mirror, directory)

  await rm(directory, { recursive: true })
  await symlink(directory, directory)
  await expect
    .poll(() => operate(mirror, 'list', '--modules'), { timeout: 30_000 })
    .toMatch(/^0 .*1\.1\.0.*could not be listed/s)
}, 90_000)

test.each([['purge', '--yes'], ['verify'], ['refresh'], ['show']])(
  '%s accepts uncached in-house versions, and fails for unknown versions',
  async (...command) => {
    const directory = await directoryWith({ [`${MODULES}/1.0.0.zip`]: zipOf(FILES) })
    await write(join(directory, TOOL), await release('1.0.0', { platforms: ['darwin_arm64'] }))
    await using mirror = await serve(directory)
    for (const item of [`${NETWORK} 1.0.0`, `${TOOL} 1.0.0`]) {
      expect(await operate(mirror, ...command, item, '--json')).toMatch(/^0 \{(?!.*"cachedAt": ?null)/s)
      expect(await operate(mirror, ...command, item.replace('1.0.0', '2.0.0'))).toMatch(/^1 /)
    }
  },
)

test('list --json warns about an unreadable version, and splits a page that takes too long', async () => {
  const good = Object.fromEntries(['1.0.0', '1.1.0', '1.2.0'].map((name) => [`${MODULES}/${name}.zip`, zipOf(FILES)]))
  const directory = await directoryWith({ ...good, [`${MODULES}/0.8.0.zip`]: zipOf({ 'notes.txt': '' }) })
  let time = Date.now()
  await using mirror = await startMirror({ ...inHouse(directory), now: () => (time += 60_000) })
  await moduleFiles(mirror, '1.1.0')
  expect(await operate(mirror, 'list', '--modules', '--json')).toMatch(/^0 .*"next":".*0\.8\.0 is left out/s)
  expect((await listRows(mirror)).map(({ version }) => version)).toEqual(['1.0.0', '1.1.0', '1.2.0'])
})

describe('in-house listings in a fleet', () => {
  const openFleet = useEngine('memory')

  test('a replica lists and exports versions that were published at another replica', async () => {
    await using fleet = await openFleet()
    const filesystem = await directoryWith()
    const config = { mode: 'sealed', page, origins: { [HOST]: { filesystem, ...(await trusting(key)) } } }
    await expectListedAndExported(await fleet.start({ config }), await fleet.start({ config }), filesystem)
  }, 90_000)
})

test('the catalog applies policies to in-house versions that no client has requested', async () => {
  const directory = await directoryWith({ [`${MODULES}/1.0.0.zip`]: zipOf(FILES) })
  await write(join(directory, TOOL), await release('1.0.0', { sums: key }))
  const origins = { [HOST]: { filesystem: directory, ...(await trusting(key)) } }
  await using mirror = await serve('', {}, { origins, page })
  const listed = async (config: object) => {
    await mirror.reload({ mode: 'sealed', origins, page, ...config })
    const texts = [await visit(mirror, '/browse/providers'), await visit(mirror, '/browse/modules')]
    return texts.flatMap(({ text }) => /team\/(tool|network)/.exec(text)?.[1] ?? [])
  }
  expect(await listed({ policy: { minimumAge: '1d' } })).toEqual([])
  expect(await listed({ policy: { signers: { [TOOL]: ['0123456789ABCDEF'] } } })).toEqual(['network'])
  expect(await listed({ policy: { modules: { exclude: [NETWORK] } } })).toEqual(['tool'])
})
