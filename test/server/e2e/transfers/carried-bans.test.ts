import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { EXPLAIN_MISSING_VERSION_PATH } from '../../../../src/terraform/protocol/missing-version.ts'
import { readAdminToken, requestAdmin } from '../../../fixtures/admin-client.ts'
import { GitTestbed, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { runDoctorCheck } from '../../../fixtures/mirror-doctor.ts'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'
import { startSidecarOf } from '../../../fixtures/sidecar.ts'
import { signInToConsole } from '../../ui/console-client.ts'
import { prepareSeededMirror } from './seeded-mirror.ts'

const WIDGET = `${REGISTRY_HOST}/acme/widget`
const MODULE = `${REGISTRY_HOST}/acme/net/aws`
const BAN = { versions: { '*/acme/widget': '!= 1.1.0' } }
const ALL_VERSIONS = ['1.0.0', '1.1.0', '1.2.0']
const WITHOUT_BANNED = ['1.0.0', '1.2.0']
const SEALED = { mode: 'sealed' }

let testbed: GitTestbed
let online: InProcessTestMirror
/** Exports of `online`: before the ban, during it, and after it was lifted. */
let files: Record<'before' | 'banned' | 'lifted', string>

const start = (config?: Record<string, unknown>) =>
  startMirror({ ...testbed.options(config), directory: testbed.newPath() })
const configure = (mirror: InProcessTestMirror, config: Record<string, unknown>) =>
  mirror.reload(testbed.options(config).config ?? {})

async function run(mirror: TestMirror, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runAdminCommand(mirror, ...args)
  expect(code, stdout + stderr).toBe(0)
  return stdout + stderr
}

async function exportFrom(mirror: TestMirror, ...args: string[]): Promise<string> {
  const file = testbed.newPath()
  await run(mirror, 'export', file, ...args)
  return file
}

async function exportUnder(policy: object | undefined, ...args: string[]): Promise<string> {
  await configure(online, policy ? { policy } : {})
  return await exportFrom(online, ...args)
}

async function listVersions(mirror: TestMirror): Promise<string[]> {
  return Object.keys((await mirror.request(`/providers/${WIDGET}/index.json`)).json().versions ?? {}).sort()
}

async function readBanLists(file: string): Promise<{ mirror: string; exportedAt: string }[]> {
  const [, lists = ''] = /"bans": (\[.*?\n {2}\])/s.exec(await readFile(file, 'latin1')) ?? []
  return JSON.parse(lists)
}

describe.runIf(findGitHttpBackend())('the bans that an export carries', () => {
  beforeAll(async () => {
    testbed = await GitTestbed.open()
    online = await start()
    for (const version of ALL_VERSIONS) await testbed.origin.publish({ provider: 'acme/widget', version })
    publishModuleFiles(testbed.origin, 'acme/net/aws', '1.0.0', { 'main.tf': '# net' })
    await testbed.publish('dns')
    await testbed.clone(online, 'dns')
    await run(online, 'warm', ...ALL_VERSIONS.map((version) => `${WIDGET}@${version}`), `--module=${MODULE}`)
    const before = await exportUnder(undefined)
    const banned = await exportUnder(BAN, '--after', before)
    files = { before, banned, lifted: await exportUnder(undefined, '--after', banned) }
  })
  afterAll(async () => {
    await online[Symbol.asyncDispose]()
    await testbed[Symbol.asyncDispose]()
  })

  test('hide a version from the next request on, until a later export lifts them', async () => {
    await using sealed = await start(SEALED)
    await run(sealed, 'import', files.before)
    expect(await listVersions(sealed)).toEqual(ALL_VERSIONS)
    expect((await sealed.archive('acme/widget', '1.1.0', 'linux_amd64')).status).toBe(200)

    const output = await run(sealed, 'import', files.banned)
    expect(output).toContain('added a ban: */acme/widget must satisfy "!= 1.1.0"')
    expect(output).toContain(`${WIDGET} 1.1.0 is now banned; this mirror offers 1.2.0, 1.0.0`)
    expect(await listVersions(sealed)).toEqual(WITHOUT_BANNED)
    expect((await sealed.archive('acme/widget', '1.1.0', 'linux_amd64')).status).toBe(404)
    expect(await run(sealed, 'list')).toContain('1.1.0')
    await using sidecar = await startSidecarOf(sealed, REGISTRY_HOST)
    expect(await listVersions(sidecar)).toEqual(WITHOUT_BANNED)

    expect(await run(sealed, 'import', files.before)).toContain('this file is older')
    await configure(sealed, { ...SEALED, policy: { preReleases: false } })
    expect(await listVersions(sealed)).toEqual(WITHOUT_BANNED)
    await sealed.restart()
    expect(await listVersions(sealed)).toEqual(WITHOUT_BANNED)

    expect(await run(sealed, 'import', files.lifted)).toContain('lifted a ban: */acme/widget')
    await run(sealed, 'import', files.banned)
    expect(await listVersions(sealed)).toEqual(ALL_VERSIONS)
  })

  test('are named with their mirror and time by explain, doctor and the console, and audited', async () => {
    await using sealed = await start(SEALED)
    await run(sealed, 'import', files.before, files.banned)
    const [{ mirror = '', exportedAt = '' } = {}] = await readBanLists(files.banned)
    const source = `mirror ${mirror}, exported at ${exportedAt}`
    expect((await runAdminCommand(sealed, 'explain', WIDGET, '1.1.0')).stdout.replaceAll(/\s+/g, ' ')).toContain(source)
    expect(await runDoctorCheck(sealed.directory, 'importedBans')).toContain(source)
    const session = await signInToConsole(sealed, await readAdminToken(sealed))
    expect((await session.open('policies')).text).toMatch(
      new RegExp(`${mirror}.*${exportedAt.slice(11, 16)}.*!= 1.1.0`, 's'),
    )
    const change = `mirror ${mirror} added a ban`
    expect((await session.open('audit')).text).toContain(change)
    expect(await run(sealed, 'audit')).toContain(change)
  })

  test('are the exclude lists and versions of the enforced global policy, and nothing else', async () => {
    await using sealed = await start(SEALED)
    await run(sealed, 'import', files.before)
    const served = async () => [
      (await listVersions(sealed)).length > 0,
      (await sealed.request(`/v1/modules/${MODULE}/versions`)).status === 200,
      await testbed.clone(sealed, 'dns').then(Boolean, () => false),
    ]
    const excluded = {
      providers: { exclude: [WIDGET] },
      modules: { exclude: [MODULE] },
      git: { exclude: [`${REGISTRY_HOST}/git/acme/dns`] },
    }
    const bansOnly = await exportUnder(excluded)
    await run(sealed, 'import', bansOnly)
    expect(await served()).toEqual([false, false, false])

    await run(sealed, 'import', await exportUnder({ ...excluded, ...BAN, enforce: false }, '--after', bansOnly))
    expect(await served()).toEqual([true, true, true])

    const policy = { providers: { include: ['*/other/*'] }, minimumAge: '365d' }
    await configure(online, { policy, policies: { team: excluded } })
    await run(sealed, 'import', await exportFrom(online))
    expect(await served()).toEqual([true, true, true])
  })

  test('that hide the only version of a range say so, and let a failed init want another one', async () => {
    await using sealed = await start(SEALED)
    await run(sealed, 'import', await exportUnder(undefined, WIDGET, '1.1.0'))
    expect(await run(sealed, 'import', await exportUnder(BAN, WIDGET, '1.1.0'))).toContain('has no other version')
    for (const version of ['1.1.0', '~> 1.0'])
      await sealed.request(`/${EXPLAIN_MISSING_VERSION_PATH}${WIDGET}?${new URLSearchParams({ version })}`)
    const { items } = (await requestAdmin(sealed, '/wanted')).json
    expect(items).toMatchObject([{ line: expect.stringContaining('~> 1.0, != 1.1.0') }])
  })

  test('apply to callers with a named policy too', async () => {
    const auth = { anonymous: 'open', tokens: {} }
    await using sealed = await start({ ...SEALED, auth, policies: { open: { providers: {} } } })
    await run(sealed, 'import', files.before, files.banned)
    expect(await listVersions(sealed)).toEqual(WITHOUT_BANNED)
  })

  test('are neither lifted nor outdated by a file from a second mirror, until their ID is ignored', async () => {
    await using second = await start({ policy: { versions: { [WIDGET]: '< 1.2' } } })
    await run(second, 'import', files.before)
    await using sealed = await start(SEALED)
    await run(sealed, 'import', await exportFrom(second))
    expect(await run(sealed, 'import', files.before, files.banned)).toContain('this file is from a new mirror')
    await run(sealed, 'import', await exportFrom(second))
    expect(await listVersions(sealed)).toEqual(['1.0.0'])

    const [{ mirror = '' } = {}] = await readBanLists(files.banned)
    await configure(sealed, { ...SEALED, ignoreBansFrom: [mirror.toUpperCase()] })
    expect(await listVersions(sealed)).toEqual(['1.0.0', '1.1.0'])
    expect(await run(sealed, 'import', files.banned)).toContain('do not apply, because ignoreBansFrom')
    await configure(sealed, SEALED)
    expect(await listVersions(sealed)).toEqual(['1.0.0'])
  })

  test('are passed on unchanged by a sealed mirror, and so is their lifting', async () => {
    await using middle = await start(SEALED)
    await using inner = await start(SEALED)
    await run(inner, 'import', files.before)
    await run(middle, 'import', files.before, files.banned)
    const passedOn = await exportFrom(middle)
    expect(await readBanLists(passedOn)).toEqual(expect.arrayContaining(await readBanLists(files.banned)))
    await run(inner, 'import', passedOn)
    expect(await listVersions(inner)).toEqual(WITHOUT_BANNED)

    await run(middle, 'import', files.lifted)
    await run(inner, 'import', await exportFrom(middle))
    expect(await listVersions(inner)).toEqual(ALL_VERSIONS)
  })

  test('are never those from before a rejected reload, unless the export has --no-strict', async () => {
    await run(online, 'pin', 'set', 'widget', `${WIDGET} 1.0.0`)
    await configure(online, { policy: { versions: { [WIDGET]: 'not 1.1.0' } } })
    const cause = 'the mirror has rejected the last change to its configuration'
    const directory = testbed.newPath()
    await mkdir(directory)
    for (const flags of [[], ['--pins=widget'], ['--after', files.before], ['--layout=mirror']]) {
      const { code, stderr } = await runAdminCommand(online, 'export', join(directory, 'out'), ...flags)
      expect([code, stderr]).toEqual([1, expect.stringContaining(cause)])
      expect(stderr).not.toMatch(/--no-strict|pin set/)
    }
    expect(await readdir(directory)).toEqual([])
    for (const path of ['/export', '/export?pins=widget&allowIncompleteSets=true', `/banned?item=${WIDGET}+1.1.0`]) {
      const json = { code: 'EXPORT_INCOMPLETE', problems: [expect.stringContaining(cause)] }
      expect(await requestAdmin(online, path)).toMatchObject({ status: 422, json })
    }
    expect(await run(online, 'export', testbed.newPath(), '--no-strict')).toContain(cause)
    await exportUnder(undefined)
  })

  test('are only reported by an online mirror', async () => {
    await using other = await start()
    expect(await run(other, 'import', files.before, files.banned)).toMatch(/does not apply imported bans.*!= 1\.1\.0/)
    expect(await listVersions(other)).toEqual(ALL_VERSIONS)
    expect(await readBanLists(await exportFrom(other))).toHaveLength(1)
  })

  test('change nothing if the file is cut off, or if its list is invalid', async () => {
    await using sealed = await start(SEALED)
    await run(sealed, 'import', files.before, files.banned)
    const lifted = await readFile(files.lifted, 'latin1')
    const damaged = [
      lifted.slice(0, lifted.lastIndexOf('format')),
      lifted.replace(/"exportedAt": "\d/, '"exportedAt": "x'),
    ]
    for (const text of damaged) {
      const file = testbed.newPath()
      await writeFile(file, text, 'latin1')
      const stderr = expect.stringContaining(`not imported, because an earlier file failed: ${files.lifted}`)
      expect(await runAdminCommand(sealed, 'import', file, files.lifted)).toMatchObject({ code: 1, stderr })
      expect(await listVersions(sealed)).toEqual(WITHOUT_BANNED)
    }
  })

  test.each(['{"lists": [', '{"lists": [{}]}'])('are not lifted by the damaged record %s', async (text) => {
    await using sealed = await start(SEALED)
    await run(sealed, 'import', files.before, files.banned)
    await sealed.stop()
    const record = join(sealed.dataDir, 'records/bans/imported.json')
    await writeFile(record, text)
    await expect(sealed.start()).rejects.toThrow(/imported\.json in the data directory is damaged/)
    await expect(sealed.start()).rejects.toThrow(/is damaged/)
    expect(await runDoctorCheck(sealed.directory, 'importedBans')).toContain('import the newest export again')

    await rm(record)
    await sealed.start()
    await run(sealed, 'import', files.banned)
    expect(await listVersions(sealed)).toEqual(WITHOUT_BANNED)
  })

  test('fail the import if they cannot be saved, but apply at once', async () => {
    await using sealed = await start(SEALED)
    await run(sealed, 'import', files.before)
    const record = join(sealed.dataDir, 'records/bans/imported.json')
    await rm(record)
    await mkdir(join(record, 'in-the-way'), { recursive: true })
    const stderr = expect.stringMatching(/import it again.*added a ban.*/s)
    expect(await runAdminCommand(sealed, 'import', files.banned)).toMatchObject({ code: 1, stderr })
    expect(await listVersions(sealed)).toEqual(WITHOUT_BANNED)
    expect((await requestAdmin(sealed, '/audit')).json.items[0].bans).toHaveLength(1)

    await rm(record, { recursive: true })
    await run(sealed, 'import', files.banned)
    await sealed.restart()
    expect(await listVersions(sealed)).toEqual(WITHOUT_BANNED)
  })

  test.each([false, true])('hold in a seed, in any order of its files, with seedInPlace: %s', async (seedInPlace) => {
    const seed = { 'a.tar': await readFile(files.banned), 'b.tar': await readFile(files.before) }
    const seeded = await prepareSeededMirror(testbed, seed, { seedInPlace })
    await using mirror = await seeded.start()
    expect(await listVersions(mirror)).toEqual(WITHOUT_BANNED)
    await rm(join(mirror.dataDir, 'records/bans'), { recursive: true })
    await mirror.restart()
    expect(await listVersions(mirror)).toEqual(WITHOUT_BANNED)

    await seeded.write({ 'c.tar': await readFile(files.lifted) })
    await seeded.reload(mirror)
    expect(await listVersions(mirror)).toEqual(ALL_VERSIONS)

    await seeded.write({ 'd.tar': await readFile(await exportUnder({ providers: { exclude: [WIDGET] } }, WIDGET)) })
    await seeded.reload(mirror)
    expect(mirror.logText).toContain('the seed is imported')
    expect(await listVersions(mirror)).toEqual([])
  })
})
