import { rm, symlink, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { useFleetS3Server } from '../fleet/fleet.suite.ts'
import { fetchHtmlPage, XSS_PAYLOAD } from '../ui/visit.ts'
import {
  buildExecutableZip,
  buildReleaseFiles,
  captureCommandOutput,
  downloadModuleFiles,
  IN_HOUSE_HOST,
  IN_HOUSE_MODULE,
  IN_HOUSE_PROVIDER,
  inHouseMirrorOptions,
  NO_UPSTREAM_ORIGIN,
  startInHouseMirror,
  tempDirectoryWithFiles,
  writeFileTree,
  writePublisherKeyFile,
} from './in-house-fixture.ts'

const key = await createOriginSigningKey()
const page = { catalog: 'all' }
const MODULES = 'modules/team/network/aws'
const FILES = {
  'README.md': '# Networks for everyone',
  'main.tf': `terraform {\n  required_providers {\n    tool = { source = "${IN_HOUSE_PROVIDER}" }\n  }\n}
variable "cidr" {\n  type = string\n  description = "${XSS_PAYLOAD}"\n}
output "id" {\n  value = 1\n  description = "Of the network"\n}\n`,
}

async function listRows(mirror: TestMirror): Promise<Record<string, unknown>[]> {
  const list = async (...args: string[]) =>
    JSON.parse((await runAdminCommand(mirror, 'list', '--all', '--json', ...args)).stdout).items
  return [...(await list()), ...(await list('--modules'))]
}

/** Publishes two module versions and a provider, copies in a third version, and checks listings, pages and exports. */
async function expectListedAndExported(publisher: TestMirror, mirror: TestMirror, directory: string): Promise<void> {
  await writeFileTree(directory, { [`${MODULES}/0.9.0.zip`]: buildExecutableZip({ 'main.tf': '# copied' }) })
  for (const version of ['1.0.0', '1.1.0'])
    await captureCommandOutput(publisher, 'publish', await tempDirectoryWithFiles(FILES), IN_HOUSE_MODULE, version)
  await captureCommandOutput(
    publisher,
    'publish',
    await tempDirectoryWithFiles(await buildReleaseFiles('1.0.0', { sums: key })),
    IN_HOUSE_PROVIDER,
  )
  await downloadModuleFiles(mirror, '1.0.0')

  const rows = []
  for (let cursor = ''; cursor !== null; ) {
    const { json } = await requestAdmin(mirror, `/modules?published=true&limit=1${cursor && `&cursor=${cursor}`}`)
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
  expect(await captureCommandOutput(mirror, 'list', 'arm64')).toMatch(/^0 .*darwin_arm64 .* no .*linux_arm64/s)
  expect(await captureCommandOutput(mirror, 'show', 'team/network/aws', '1.1.0')).toMatch(/^0 .*published/s)
  const beforeCaching = await listRows(mirror)
  expect(beforeCaching.filter(({ uncached }) => uncached)).toHaveLength(5)

  expect((await fetchHtmlPage(mirror, '/browse/modules?q=network')).text).toContain('1.1.0 3 versions')
  const { text, html } = await fetchHtmlPage(mirror, `/browse/modules/${IN_HOUSE_MODULE}`)
  expect(text).toMatch(
    /1 of 3 versions.*Networks for everyone.*cidr required .* string .*id Of the network.*team\/tool/,
  )
  expect(html).not.toContain(XSS_PAYLOAD)
  expect((await fetchHtmlPage(mirror, `/browse/modules/${IN_HOUSE_MODULE}?version=1.0.0`)).text).toContain(
    'cidr required',
  )
  expect((await fetchHtmlPage(mirror, `/browse/providers/${IN_HOUSE_PROVIDER}`)).text).toMatch(
    /key \w+ .*linux_arm64 [0-9a-f]{64}/,
  )
  // Listing and browsing must not freeze files that someone may still correct.
  expect((await requestAdmin(mirror, '/modules')).json.items).toHaveLength(1)

  await writeFileTree(directory, { [`${MODULES}/0.8.0.zip`]: buildExecutableZip({ 'notes.txt': 'not a module' }) })
  const file = join(await tempDirectoryWithFiles(), 'all.tar')
  expect(await captureCommandOutput(mirror, 'export', file)).toMatch(/^1 .*0\.8\.0 is left out/)
  expect(await captureCommandOutput(mirror, 'export', file, '--no-strict')).toMatch(
    /^0 exported 6 items.*0\.8\.0 is left out: .*no \.tf/s,
  )
  // The export has cached them all. A module's size changes when it is packed, and an h1: hash may follow.
  const dates = { cachedAt: expect.any(String), firstSeenAt: expect.any(String) }
  expect(beforeCaching).toMatchObject(
    (await listRows(mirror)).map(({ size: _size, hashes: _hashes, hits: _hits, lastUsedAt: _used, ...row }) => ({
      ...row,
      ...dates,
    })),
  )
  await using sealed = await startMirror({
    origin: NO_UPSTREAM_ORIGIN,
    config: { mode: 'sealed', origins: { [IN_HOUSE_HOST]: {} } },
  })
  expect(await captureCommandOutput(sealed, 'import', file)).toMatch(/^0 /)
  expect(await downloadModuleFiles(sealed, '0.9.0')).toEqual({ 'main.tf': '# copied' })
  expect((await sealed.archive(IN_HOUSE_PROVIDER, '1.0.0', 'linux_arm64')).status).toBe(200)

  await captureCommandOutput(mirror, 'purge', IN_HOUSE_MODULE, '--yes')
  expect(await captureCommandOutput(mirror, 'export', `${file}.2`, 'team/network/aws', '1.1.0')).toMatch(
    /^0 exported 1 item/,
  )

  // As after `rsync -a`.
  await writeFileTree(directory, { [`${MODULES}/0.7.0.zip`]: buildExecutableZip({ 'main.tf': '# old' }) })
  await utimes(join(directory, MODULES, '0.7.0.zip'), 1e9, 1e9)
  await expect
    .poll(() => captureCommandOutput(mirror, 'export', `${file}.3`, '--since', '14d', IN_HOUSE_MODULE, '0.7.0'))
    .toMatch(/^0 exported 1 item/)
}

test('list, show, the catalog and export include in-house versions that are not cached', async () => {
  const directory = await tempDirectoryWithFiles()
  await using mirror = await startInHouseMirror(directory, await writePublisherKeyFile(key), { page })
  await expectListedAndExported(mirror, mirror, directory)

  await rm(directory, { recursive: true })
  await symlink(directory, directory)
  await expect
    .poll(() => captureCommandOutput(mirror, 'list', '--modules'), { timeout: 30_000 })
    .toMatch(/^0 .*1\.1\.0.*could not be listed/s)
}, 90_000)

test.each([['purge', '--yes'], ['verify'], ['refresh'], ['show']])(
  '%s accepts uncached in-house versions, and fails for unknown versions',
  async (...command) => {
    const directory = await tempDirectoryWithFiles({ [`${MODULES}/1.0.0.zip`]: buildExecutableZip(FILES) })
    await writeFileTree(
      join(directory, IN_HOUSE_PROVIDER),
      await buildReleaseFiles('1.0.0', { platforms: ['darwin_arm64'] }),
    )
    await using mirror = await startInHouseMirror(directory)
    for (const item of [`${IN_HOUSE_MODULE} 1.0.0`, `${IN_HOUSE_PROVIDER} 1.0.0`]) {
      expect(await captureCommandOutput(mirror, ...command, item, '--json')).toMatch(/^0 \{(?!.*"cachedAt": ?null)/s)
      expect(await captureCommandOutput(mirror, ...command, item.replace('1.0.0', '2.0.0'))).toMatch(/^1 /)
    }
  },
)

test('list --json warns about an unreadable version, and splits a page that takes too long', async () => {
  const good = Object.fromEntries(
    ['1.0.0', '1.1.0', '1.2.0'].map((name) => [`${MODULES}/${name}.zip`, buildExecutableZip(FILES)]),
  )
  const directory = await tempDirectoryWithFiles({
    ...good,
    [`${MODULES}/0.8.0.zip`]: buildExecutableZip({ 'notes.txt': '' }),
  })
  let time = Date.now()
  await using mirror = await startMirror({ ...inHouseMirrorOptions(directory), now: () => (time += 60_000) })
  await downloadModuleFiles(mirror, '1.1.0')
  expect(await captureCommandOutput(mirror, 'list', '--modules', '--json')).toMatch(
    /^0 .*"next":".*0\.8\.0 is left out/s,
  )
  expect((await listRows(mirror)).map(({ version }) => version)).toEqual(['1.0.0', '1.1.0', '1.2.0'])
})

describe('in-house listings in a fleet', () => {
  const openFleet = useFleetS3Server('memory')

  test('a replica lists and exports versions that were published at another replica', async () => {
    await using fleet = await openFleet()
    const filesystem = await tempDirectoryWithFiles()
    const config = {
      mode: 'sealed',
      page,
      origins: { [IN_HOUSE_HOST]: { filesystem, ...(await writePublisherKeyFile(key)) } },
    }
    await expectListedAndExported(await fleet.start({ config }), await fleet.start({ config }), filesystem)
  }, 90_000)
})

test('the catalog applies policies to in-house versions that no client has requested', async () => {
  const directory = await tempDirectoryWithFiles({ [`${MODULES}/1.0.0.zip`]: buildExecutableZip(FILES) })
  await writeFileTree(join(directory, IN_HOUSE_PROVIDER), await buildReleaseFiles('1.0.0', { sums: key }))
  const origins = { [IN_HOUSE_HOST]: { filesystem: directory, ...(await writePublisherKeyFile(key)) } }
  await using mirror = await startInHouseMirror('', {}, { origins, page })
  const listed = async (config: object) => {
    await mirror.reload({ mode: 'sealed', origins, page, ...config })
    const texts = [await fetchHtmlPage(mirror, '/browse/providers'), await fetchHtmlPage(mirror, '/browse/modules')]
    return texts.flatMap(({ text }) => /team\/(tool|network)/.exec(text)?.[1] ?? [])
  }
  expect(await listed({ policy: { minimumAge: '1d' } })).toEqual([])
  expect(await listed({ policy: { signers: { [IN_HOUSE_PROVIDER]: ['0123456789ABCDEF'] } } })).toEqual(['network'])
  expect(await listed({ policy: { modules: { exclude: [IN_HOUSE_MODULE] } } })).toEqual(['tool'])
})
