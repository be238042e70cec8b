import { readdir, symlink } from 'node:fs/promises'
import { beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'
import { AirGapTestbed, formatProviderRequirement } from './air-gap.ts'

const ACME = `${REGISTRY_HOST}/acme`
const LEFT_OUT = 'left out because of a ban:'
const airGap = new AirGapTestbed()
const exportTo = (...args: string[]) => runAdminCommand(airGap.online, 'export', airGap.testbed.newPath(), ...args)
const setPolicy = (policy: object) => airGap.setOnlinePolicy(policy)
const ban = (name: string) => setPolicy({ versions: { [`${ACME}/${name}`]: '!= 1.1.0' } })

async function publishProvider(name: string): Promise<void> {
  for (const version of ['1.0.0', '1.1.0']) await airGap.testbed.origin.publish({ provider: `acme/${name}`, version })
}

function writeLockedRoot(name: string, files: Record<string, string> = {}): Promise<string> {
  const lock = `provider "${ACME}/${name}" {\n  version = "1.1.0"\n}\n`
  return airGap.write({ 'main.tf': formatProviderRequirement(name), '.terraform.lock.hcl': lock, ...files })
}

beforeAll(async () => {
  await publishProvider('good')
  await airGap.pin('good', 'acme/good')
  await publishProvider('withdrawn')
  airGap.testbed.origin.withdraw('acme/withdrawn', '1.1.0')
})
beforeEach(() => setPolicy({}))

describe.runIf(findGitHttpBackend())('each kind of ban', () => {
  beforeAll(async () => {
    await publishProvider('widget')
    publishModuleFiles(airGap.testbed.origin, 'acme/net/aws', '1.1.0', { 'main.tf': '# net' })
    await airGap.testbed.publish('dns')
    await airGap.pin('kinds', 'acme/widget', 'acme/good', '--module=acme/net/aws', getGitItemName('dns'))
  })

  test.each([
    [`${ACME}/widget 1.1.0`, { versions: { [`${ACME}/widget`]: '!= 1.1.0' } }],
    [`${ACME}/widget 1.1.0`, { providers: { exclude: [`${ACME}/widget`] } }],
    [`${ACME}/net/aws 1.1.0`, { versions: { [`${ACME}/net/aws`]: '< 1.1.0' } }],
    [`${ACME}/net/aws 1.1.0`, { modules: { exclude: [`${ACME}/net/aws`] } }],
    [getGitItemName('dns'), { git: { exclude: [`${REGISTRY_HOST}/git/acme/dns`] } }],
  ])('a file neither contains nor omits %s while %j is enforced', async (item, policy) => {
    await setPolicy({ ...policy, enforce: false })
    const before = await airGap.inspectExport('--pins=kinds')
    const others = before.names.filter((name) => !name.startsWith(item))
    expect(others).toHaveLength(3)
    await setPolicy(policy)
    for (const flags of [[], ['--pins=kinds', '--after', before.file]]) {
      const { names, output } = await airGap.inspectExport(...flags)
      expect(names).toEqual(others)
      expect(output).toContain(`${LEFT_OUT} ${item}, in the pin set kinds;`)
    }
  })

  test('a static directory lacks a banned version, and a chain regains it when the ban is lifted', async () => {
    await ban('widget')
    const directory = airGap.testbed.newPath()
    expect(await airGap.run('export', directory, '--layout=mirror')).toContain(LEFT_OUT)
    expect(await readdir(`${directory}/${ACME}`)).toEqual(['good'])
    const during = await airGap.export('--pins=kinds')
    await setPolicy({})
    expect((await airGap.inspectExport('--pins=kinds', '--after', during)).names).toContain(
      `${ACME}/widget 1.1.0 linux_amd64`,
    )
  })
})

describe('an export to a static directory', () => {
  const GONE = `${ACME}/gone`
  const exportInto = (directory: string, ...args: string[]) =>
    runAdminCommand(airGap.online, 'export', directory, 'acme/good', '--layout=mirror', ...args)
  const zipOf = (version: string) => `${GONE}/terraform-provider-gone_${version}_plan9_arm.zip`

  test.each([
    ['a zip', { [zipOf('1.1.0')]: '' }],
    ['an unpacked package', { [`${GONE}/1.1.0/linux_amd64/terraform-provider-gone`]: '' }],
    ['an entry of index.json', { [`${GONE}/index.json`]: '{"versions":{"1.1.0":{}}}' }],
  ])('fails and changes nothing if it has %s of a banned version that is not cached', async (_, files) => {
    // More text than one URL can have.
    const type = 'allowed'.repeat(8)
    const allowed = Array.from({ length: 30 }, (_, patch) => [`${ACME}/${type}/1.0.${patch}/linux_amd64/file`, ''])
    const directory = await airGap.write({ ...files, ...Object.fromEntries(allowed) })
    const before = await readdir(directory, { recursive: true })
    await ban('gone')
    const stderr = expect.stringMatching(`: ${GONE} 1.1.0\\. .*export to an empty directory`)
    expect(await exportInto(directory)).toMatchObject({ code: 1, stderr })
    expect(await exportInto(directory, '--no-strict')).toMatchObject({ code: 1, stderr })
    expect(await readdir(directory, { recursive: true })).toEqual(before)
  })

  test('says so if the path is a file', async () => {
    const file = `${await airGap.write({ 'mirror.tar': '' })}/mirror.tar`
    expect(await exportInto(file)).toMatchObject({ code: 2, stderr: expect.stringContaining(`${file} is a file`) })
  })

  test('looks for banned versions behind a link', async () => {
    const [directory, target] = [await airGap.write({ 'index.html': '' }), await airGap.write({ [zipOf('1.1.0')]: '' })]
    await symlink(`${target}/${REGISTRY_HOST}`, `${directory}/${REGISTRY_HOST}`)
    await ban('gone')
    expect(await exportInto(directory)).toMatchObject({ code: 1, stderr: expect.stringContaining(`${GONE} 1.1.0`) })
  })

  test.each([
    { versions: { [GONE]: '!= 1.2.0' } },
    { versions: { [GONE]: '!= 1.1.0' }, enforce: false },
    { providers: { include: [`${ACME}/good`] } },
  ])('succeeds if %j bans nothing in it', async (policy) => {
    await setPolicy(policy)
    expect(await exportInto(await airGap.write({ [zipOf('1.1.0')]: '' }))).toMatchObject({ code: 0, stderr: '' })
  })
})

describe('a set that locks a banned version', () => {
  test('stops no export, before or after its next warm, and is named', async () => {
    await publishProvider('locked')
    const root = await writeLockedRoot('locked')
    await airGap.pin('locked-a', root)
    await ban('locked')
    await airGap.pin('locked-b', root)
    const { names, output } = await airGap.inspectExport('--pins=locked-*', '--pins=good')
    expect(names).toEqual([`${ACME}/good 1.1.0 linux_amd64`])
    expect(output).toContain(`${LEFT_OUT} ${ACME}/locked 1.1.0, in the pin sets locked-a, locked-b;`)
  })

  test('stops no export if that version is not cached, until the ban is lifted', async () => {
    await airGap.run('pin', 'set', 'uncached', 'acme/uncached 1.1.0')
    await ban('uncached')
    const stderr = expect.stringContaining(`${LEFT_OUT} ${ACME}/uncached 1.1.0, in the pin set uncached;`)
    expect(await exportTo('--pins=uncached', '--pins=good')).toMatchObject({ code: 0, stderr })
    await setPolicy({})
    expect((await exportTo('--pins=uncached', '--pins=good')).code).toBe(1)
  })

  test.each([
    ['none', { 'other/main.tf': formatProviderRequirement('good') }, 0],
    ['none, and it has no other item', {}, 0],
    ['a missing module', { 'more.tf': formatModuleCalls({ m: { source: `${ACME}/absent/aws` } }) }, 1],
    ['a syntax error', { 'other/main.tf': 'locals {' }, 1],
  ])('is not incomplete because that version was withdrawn; its other problem: %s', async (_, files, code) => {
    await airGap.pin('withdrawn', 'acme/good')
    const root = await writeLockedRoot('withdrawn', files)
    expect((await runAdminCommand(airGap.online, 'warm', root, '--pin=withdrawn')).code).not.toBe(0)
    expect((await exportTo('--pins=withdrawn')).stderr).toContain('the pin set withdrawn is incomplete')
    await ban('withdrawn')
    const named = `${LEFT_OUT} ${ACME}/withdrawn 1.1.0, in the pin set withdrawn;`
    const stderr = expect.stringContaining(code === 0 ? named : 'is incomplete')
    expect(await exportTo('--pins=withdrawn')).toMatchObject({ code, stderr })
  })
})

test.each(['1.1.0', '>= 1.1.0'])(
  'a module that needs %s, which only a banned version satisfies, is no gap',
  async (needed) => {
    const name = needed === '1.1.0' ? 'exact' : 'range'
    await publishProvider(name)
    for (const [version, constraint] of Object.entries({ '1.0.0': '1.0.0', '2.0.0': needed })) {
      const files = { 'main.tf': formatProviderRequirement(name, constraint) }
      publishModuleFiles(airGap.testbed.origin, `acme/${name}/aws`, version, files)
      await airGap.pin(`${name}-${version}`, `--module=acme/${name}/aws@${version}`)
    }
    await ban(name)
    expect(await exportTo(`--pins=${name}-*`)).toMatchObject({ code: 0, stderr: expect.stringContaining(LEFT_OUT) })
  },
)

test.runIf(findGitHttpBackend())('a branch that now needs a banned version is a notice, and no gap', async () => {
  await publishProvider('needed')
  const repository = await airGap.testbed.publish('needing')
  const source = `--module=${getGitItemName('needing')}?ref=main`
  await airGap.pin('needing-old', source)
  await repository.commit({ 'main.tf': formatProviderRequirement('needed', '1.1.0') })
  await airGap.pin('needing-new', source)
  await ban('needed')
  const stderr = expect.stringContaining(`needs ${ACME}/needed 1.1.0, which is banned`)
  expect(await exportTo('--pins=needing-*')).toMatchObject({ code: 0, stderr })
})

test.runIf(findGitHttpBackend())(
  'a set that lacks only a banned item is never exported at an earlier commit',
  async () => {
    const repository = await airGap.testbed.publish('moving')
    const source = `--module=${getGitItemName('moving')}?ref=main`
    await airGap.pin('moving', source)
    await repository.commit({ 'main.tf': '# two' })
    const root = await writeLockedRoot('withdrawn')
    const warm = () => runAdminCommand(airGap.online, 'warm', root, source, '--pin=moving')
    await warm()
    await ban('withdrawn')
    const stderr = expect.stringContaining('warm again with --pin moving')
    expect.soft(await exportTo('--pins=moving')).toMatchObject({ code: 1, stderr })
    await warm()
    await runAdminCommand(airGap.sealed, 'import', await airGap.export('--pins=moving'))
    expect(await airGap.checkOut('moving', 'main')).toBe('# two')
  },
)
