import { existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, describe, expect, test } from 'vitest'
import { readPreviousExport } from '../../../../src/operator/transfer/previous-export.ts'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { AirGapTestbed, formatGitCall, formatModuleCall, formatProviderRequirement } from './air-gap.ts'

const airGap = new AirGapTestbed()
const S3_CALL = formatModuleCalls({ s3: { source: 's3::https://s3.example.test/m.zip' } })
const ABSENT = formatProviderRequirement('absent')
const online = (...args: string[]) => runAdminCommand(airGap.online, ...args)
const showSet = async (set: string) => JSON.parse(await airGap.run('pin', 'show', set, '--json'))
let teams = 0

afterEach(() => airGap.testbed.origin.reset())

async function warmAndFail(set: string, root: string): Promise<{ stdout: string }> {
  const { code, stdout } = await online('warm', root, '--pin', set)
  expect(code, stdout).toBe(1)
  return { stdout }
}

/** `names` is undefined if no file was written. */
async function tryExport(...args: string[]) {
  const file = airGap.testbed.newPath()
  const result = await online('export', file, ...args)
  const contents = existsSync(file) ? await readPreviousExport(file, airGap.testbed.newPath()) : undefined
  return {
    ...result,
    file,
    names: contents?.items.map(({ name }) => name.replace(`${REGISTRY_HOST}/acme/`, '')).sort(),
  }
}

/** The sets NAME-a and NAME-b call a module with a range. Then the warm of NAME-b fails for its new version. */
async function breakUpgrade(newCode = ABSENT) {
  const name = `team${++teams}`
  await airGap.publishModule(name, '1.0.0', { 'main.tf': '# one' })
  const root = await airGap.writeRoot(formatModuleCall(name, '~> 1.0'))
  for (const set of ['a', 'b']) await airGap.pin(`${name}-${set}`, root)
  await airGap.publishModule(name, '1.1.0', { 'main.tf': newCode })
  await warmAndFail(`${name}-b`, root)
  return { name, root, pins: `--pins=${name}-*`, old: `${name}/aws 1.0.0`, upgrade: `${name}/aws 1.1.0` }
}

describe.skipIf(findGitHttpBackend() === undefined)('an export with an incomplete pin set', () => {
  test.each([
    ['a missing provider', ABSENT, `missing: ${REGISTRY_HOST}/acme/absent`],
    ['a source that is not mirrored', S3_CALL, 'missing: s3::https://s3.example.test/m.zip'],
    ['an invalid file', 'locals {', '//main.tf:1'],
  ])('writes the file without an upgrade that failed for %s, and exits with 1', async (_, newCode, lack) => {
    const { name, pins, old, upgrade } = await breakUpgrade(newCode)

    const { code, stderr, names, file } = await tryExport(pins)

    expect({ code, names }).toEqual({ code: 1, names: [old] })
    expect(stderr).toContain(`the pin set ${name}-b is incomplete`)
    expect(stderr).toContain(lack)
    expect(stderr).toMatch(new RegExp(`left out .* ${name}-b .*${upgrade}`))
    expect(stderr.trimEnd().split('\n').at(-1)).toMatch(new RegExp(`${file} was written .* carried or deleted`))
  })

  test('keeps the failed upgrade pinned and held back through a restart, and exports it with --no-strict', async () => {
    const { name, root, pins, old, upgrade } = await breakUpgrade()
    await warmAndFail(`${name}-b`, root)
    await airGap.online.restart()
    expect(await airGap.run('pin', 'show', `${name}-b`)).toMatch(new RegExp(`held back\\s.*${upgrade}`))
    expect(await tryExport(pins)).toMatchObject({ code: 1, names: [old] })
    expect(await tryExport(pins, '--no-strict')).toMatchObject({ code: 0, names: [old, upgrade] })
  })

  test('brings the upgrade with the next file once the warm succeeds', async () => {
    const { name, root, pins, upgrade } = await breakUpgrade(formatProviderRequirement('late'))
    const { file } = await tryExport(pins)
    await airGap.publishProvider('late', '1.0.0')
    airGap.testbed.expire(3_600_000)
    await airGap.pin(`${name}-b`, root)
    expect(await tryExport(pins, '--after', file)).toMatchObject({ code: 0, names: expect.arrayContaining([upgrade]) })
  })

  test('gives nothing to a pipe or a directory, which cannot tell the receiver', async () => {
    const { pins } = await breakUpgrade()
    const stderr = expect.stringContaining('nothing was exported')
    expect(await online('export', '-', pins)).toMatchObject({ code: 1, stdout: '', stderr })
    const directory = airGap.testbed.newPath()
    expect(await online('export', directory, pins, '--layout=mirror')).toMatchObject({ code: 1, stderr })
    expect(existsSync(directory)).toBe(false)
  })

  test('gets 422 from the API, unless the request allows incomplete sets', async () => {
    const { name } = await breakUpgrade()
    const path = `/export?pins=${name}-*`
    expect(await requestAdmin(airGap.online, path)).toMatchObject({
      status: 422,
      json: { code: 'EXPORT_INCOMPLETE' },
    })
    expect((await requestAdmin(airGap.online, `${path}&allowIncompleteSets=true`)).status).toBe(200)
    expect((await requestAdmin(airGap.online, `${path}&allowIncompleteSets=true&layout=mirror`)).status).toBe(422)
  })

  test('prints its result as JSON, and still exits with 1', async () => {
    const { name, pins } = await breakUpgrade()
    const { code, stdout } = await tryExport(pins, '--json')
    expect(code).toBe(1)
    expect(JSON.parse(stdout)).toMatchObject({
      items: 1,
      warnings: expect.arrayContaining([expect.stringContaining(`${name}-b is incomplete`)]),
    })
  })

  test('names every incomplete set, although a response header has room for only a few', async () => {
    const { name, root, pins } = await breakUpgrade()
    const { id } = JSON.parse((await online('warm', root, '--json', '-q')).stdout)
    const sets = Array.from({ length: 15 }, (_, n) => `${name}-more${n}`)
    for (const set of sets) await airGap.run('pin', 'set', set, '--job', id)
    const { stderr } = await tryExport(pins)
    for (const set of sets) expect(stderr).toContain(`the pin set ${set} is incomplete`)
  })

  test('writes nothing if the failed warm has added all that is selected', async () => {
    const { name, root } = await breakUpgrade()
    await warmAndFail(`${name}-new`, root)
    const stderr = expect.stringContaining(`${name}-new is incomplete`)
    expect(await tryExport('--pins', `${name}-new`)).toMatchObject({ code: 1, names: undefined, stderr })
  })

  test('writes nothing if another set brings the upgrade, and only the failed warm has what it needs', async () => {
    await airGap.publishProvider('held', '1.0.0')
    await airGap.publishModule('both', '1.0.0', { 'main.tf': '# one', 'sub/main.tf': '# one' })
    await airGap.pin('both-a', await airGap.writeRoot(formatModuleCall('both', '~> 1.0')))
    await airGap.publishModule('both', '1.1.0', {
      'main.tf': formatProviderRequirement('held'),
      'sub/main.tf': '# two',
    })
    await warmAndFail('both-a', await airGap.writeRoot(formatModuleCall('both', '~> 1.0'), S3_CALL))
    await airGap.pin('both-b', await airGap.writeRoot(formatModuleCall('both', '1.1.0', '//sub')))
    const stderr = expect.stringMatching(/gap: .*acme\/held.*both-a/)
    expect(await tryExport('--pins=both-*')).toMatchObject({ code: 1, names: undefined, stderr })
  })

  test('writes nothing if a release has also changed since the previous export', async () => {
    const { name, pins } = await breakUpgrade()
    const publish = (text: string) => {
      const files = { 'terraform-provider-rebuilt': Buffer.from(text) }
      return airGap.testbed.origin.publish({
        provider: 'acme/rebuilt',
        version: '1.0.0',
        platforms: ['linux_amd64'],
        files,
      })
    }
    await publish('one')
    await airGap.pin(`${name}-c`, 'acme/rebuilt@1.0.0', '--platform=linux_amd64')
    const { file } = await tryExport(pins)
    await publish('two')
    await airGap.run('refresh', 'acme/rebuilt', '1.0.0', '--accept')
    const stderr = expect.stringMatching(/a release has changed.*--no-strict/s)
    expect(await tryExport(pins, '--after', file)).toMatchObject({ code: 1, names: undefined, stderr })
  })

  test('is not withheld for a root that has never been warmed successfully', async () => {
    await airGap.publishProvider('never', '1.0.0')
    await airGap.testbed.origin.publish({ provider: 'acme/never', version: '1.1.0', platforms: ['linux_amd64'] })
    await airGap.pin('never-a', await airGap.writeRoot(formatProviderRequirement('never', '1.0.0')), '--platform=all')
    const ranged = await airGap.writeRoot(formatProviderRequirement('never'))
    await airGap.pin('never-b', ranged)
    await online('warm', ranged, '--pin=never-c', '--platform=linux_amd64,darwin_arm64')
    expect(await tryExport('--pins=never-*')).toMatchObject({
      code: 1,
      names: expect.arrayContaining(['never 1.1.0 linux_amd64']),
    })
  })

  test('holds back a branch together with what its new commit needs, even if the branch was rewritten', async () => {
    await airGap.publishProvider('branch', '1.0.0')
    const repository = await airGap.testbed.publish('branch')
    await repository.commit({ 'main.tf': '# before' })
    const root = await airGap.writeRoot(formatGitCall('branch', '?ref=main'))
    await airGap.pin('branch', root)
    repository.git('reset', '--hard', 'v1.0.0')
    await repository.commit({ 'main.tf': formatProviderRequirement('branch') + S3_CALL })
    airGap.testbed.expire()
    await warmAndFail('branch', root)

    const strict = await tryExport('--pins=branch')
    expect(strict).toMatchObject({ code: 1, names: [getGitItemName('branch')] })
    await runAdminCommand(airGap.sealed, 'import', strict.file)
    expect(await airGap.checkOut('branch', 'main')).toBe('# before')
    await airGap.transfer('branch')
    expect(await airGap.checkOut('branch', 'main')).toContain('s3::')
  })

  test('exports what a warm with --no-strict has added', async () => {
    await airGap.publishProvider('lenient', '1.0.0')
    const root = await airGap.write({ 'main.tf': formatProviderRequirement('lenient'), 'example/main.tf': ABSENT })
    await airGap.pin('lenient', root, '--no-strict')
    expect(await tryExport('--pins=lenient')).toMatchObject({ code: 1, names: ['lenient 1.0.0 linux_amd64'] })
  })

  test('writes nothing for a set whose failed warm was recorded by 2.0.0, which kept no earlier state', async () => {
    const { name, root, pins } = await breakUpgrade()
    const path = join(airGap.online.dataDir, 'state/records/pins', `${name}-b.json`)
    const { withoutFailedWarms: _, calls: __, ...released } = JSON.parse(await readFile(path, 'utf8'))
    await writeFile(path, JSON.stringify(released))
    await airGap.online.restart()
    await warmAndFail(`${name}-b`, root)
    const stderr = expect.stringContaining('An earlier release did not record')
    expect(await tryExport(pins)).toMatchObject({ code: 1, names: undefined, stderr })
  })
})

describe.skipIf(findGitHttpBackend() === undefined)(
  'a warm that an outage fails, although all its items are cached',
  () => {
    const startOutage = () => {
      airGap.testbed.origin.fault({}, { status: 503 })
      airGap.testbed.expire(3_600_000)
    }
    const endOutage = () => {
      airGap.testbed.origin.reset()
      airGap.testbed.expire(3_600_000)
    }

    test.each([
      ['provider', () => airGap.publishProvider('out', '1.0.0'), formatProviderRequirement('out')],
      ['module', () => airGap.publishModule('out', '1.0.0', { 'main.tf': '' }), formatModuleCall('out', '~> 1.0')],
      ['branch', () => airGap.testbed.publish('out'), formatGitCall('out', '?ref=main')],
    ])('leaves the set of a %s complete, and the export prints a notice', async (kind, publish, code) => {
      await publish()
      const root = await airGap.writeRoot(code)
      await airGap.pin(`outage-${kind}`, root)
      startOutage()
      const { stdout } = await warmAndFail(`outage-${kind}`, root)
      expect(stdout).toContain('a pin set stays complete')
      expect(stdout).not.toContain('--no-strict')
      endOutage()
      const stderr = expect.stringContaining(`outage-${kind} lacks nothing, but may be outdated`)
      expect(await tryExport(`--pins=outage-${kind}`)).toMatchObject({ code: 0, stderr })
    })

    test('does not release what an earlier failed warm has added, and this one does not need', async () => {
      const { name, pins, old } = await breakUpgrade()
      const reverted = await airGap.writeRoot(formatModuleCall(name, '~> 1.0.0'))
      startOutage()
      await warmAndFail(`${name}-b`, reverted)
      endOutage()
      expect((await showSet(`${name}-b`)).incomplete).toBeUndefined()
      expect(await tryExport(pins)).toMatchObject({ code: 0, names: [old] })
    })

    test('makes the set incomplete if anything else is not covered', async () => {
      await airGap.publishProvider('mixed', '1.0.0')
      await airGap.pin('mixed', await airGap.writeRoot(formatProviderRequirement('mixed')))
      const root = await airGap.write({ 'main.tf': formatProviderRequirement('mixed'), 'example/main.tf': 'locals {' })
      startOutage()
      await warmAndFail('mixed', root)
      endOutage()
      expect((await showSet('mixed')).incomplete).toContain('example/main.tf:1')
    })
  },
)
