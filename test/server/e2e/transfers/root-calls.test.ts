import { readFile } from 'node:fs/promises'
import { describe, expect, test } from 'vitest'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { AirGapTestbed, formatGitCall, formatModuleCall, formatProviderRequirement } from './air-gap.ts'

const airGap = new AirGapTestbed()
const MAC = '--platform=darwin_arm64'
const NEEDS_ABSENT = formatProviderRequirement('absent')
let count = 0

const listGaps = (output: string) => output.split('\n').filter((line) => line.includes('gap: '))

/** The gaps that a strict export predicts, and those that the import of that selection then reports. */
async function findGaps(selection: string, sealed: TestMirror = airGap.sealed) {
  const pins = `--pins=${selection}`
  const strict = await runAdminCommand(airGap.online, 'export', airGap.testbed.newPath(), pins)
  const imported = await runAdminCommand(sealed, 'import', await airGap.export(pins, '--no-strict'))
  const gaps = { exported: listGaps(strict.stderr), imported: listGaps(imported.stdout) }
  expect([strict.code, imported.code]).toEqual([gaps.exported, gaps.imported].map(({ length }) => Math.min(length, 1)))
  return gaps
}

const NO_GAPS = { exported: [], imported: [] }
function expectGap(text: string, set: string) {
  const gaps = [expect.stringMatching(new RegExp(`${text}.*\\(for the pin set ${set}\\)`))]
  return { exported: gaps, imported: gaps }
}

/** Transfers the set NAME-mac, which has version 1.0.0 for macOS. Then NAME-linux gets `version`, only for Linux. */
async function upgradeForLinux(listMacArguments: (name: string) => Promise<string[]>, versions = ['1.1.0']) {
  const name = `p${++count}`
  await airGap.publishProvider(name, '1.0.0')
  await airGap.pin(`${name}-mac`, ...(await listMacArguments(name)), MAC)
  await airGap.transfer(`${name}-mac`)
  await airGap.publishProvider(name, ...versions)
  for (const version of versions)
    await airGap.pin(`${name}-linux${version}`, await airGap.writeRoot(formatProviderRequirement(name, version)))
  return name
}
const requireVersion = (constraint: string) => async (name: string) => [
  await airGap.writeRoot(formatProviderRequirement(name, constraint)),
]

describe('a new provider version that lacks a platform', () => {
  const lockOf = (name: string) => `provider "${REGISTRY_HOST}/acme/${name}" {\n  version = "1.0.0"\n}\n`
  const locked = async (name: string) => [
    await airGap.write({ 'main.tf': formatProviderRequirement(name), '.terraform.lock.hcl': lockOf(name) }),
  ]

  test.each([
    ['an exact version', requireVersion('1.0.0')],
    ['a range that excludes it', requireVersion('~> 1.0.0')],
    ['a lock file', locked],
  ])('is no gap for a root with %s', async (_, listMacArguments) => {
    expect(await findGaps(`${await upgradeForLinux(listMacArguments)}-*`)).toEqual(NO_GAPS)
  })

  test.each(['*', 'linux*'])('is a gap of the set whose range allows it, in an export of %s', async (selection) => {
    const name = await upgradeForLinux(requireVersion('~> 1.0'))
    expect(await findGaps(`${name}-${selection}`)).toEqual(expectGap('1.1.0 lacks darwin_arm64', `${name}-mac`))
  })

  test('is a gap if a root would choose it although it is not the newest', async () => {
    const name = await upgradeForLinux(requireVersion('~> 1.0.0'), ['1.0.1', '1.1.0'])
    expect(await findGaps(`${name}-*`)).toEqual(expectGap('1.0.1 lacks darwin_arm64', `${name}-mac`))
  })

  test('is no gap for a root that runs on another platform', async () => {
    const name = await upgradeForLinux(requireVersion('1.0.0'), [])
    await airGap.pin(`${name}-range`, ...(await requireVersion('~> 1.0')(name)))
    await airGap.publishProvider(name, '1.1.0')
    await airGap.pin(`${name}-new`, ...(await requireVersion('1.1.0')(name)))
    expect(await findGaps(`${name}-*`)).toEqual(NO_GAPS)
  })

  test('is a gap if the set has it only from a job for another platform', async () => {
    const name = `p${++count}`
    const root = await airGap.writeRoot(formatProviderRequirement(name))
    const warm = async (...args: string[]) => JSON.parse(await airGap.run('warm', root, '--json', '-q', ...args)).id
    await airGap.publishProvider(name, '1.0.0')
    const macJob = await warm(MAC)
    await airGap.run('pin', 'set', name, '--job', macJob)
    await airGap.transfer(name)
    await airGap.publishProvider(name, '1.1.0')
    await airGap.run('pin', 'set', name, '--job', macJob, '--job', await warm())
    expect(await findGaps(name)).toEqual(expectGap('1.1.0 lacks darwin_arm64', name))
  })

  const UNKNOWN_ROOTS = { exported: [expect.any(String)], imported: [expect.any(String)] }

  test.each([
    ['names it', async (name: string) => [`acme/${name}@1.0.0`]],
    [
      'names it beside a root',
      async (name: string) => [...(await requireVersion('1.0.0')(name)), `acme/${name}@1.0.0`],
    ],
  ])('is a gap if a set %s, because any root may use it', async (_, listMacArguments) => {
    expect(await findGaps(`${await upgradeForLinux(listMacArguments)}-*`)).toEqual(UNKNOWN_ROOTS)
  })

  test('is a gap if a set that names it has only been added to since', async () => {
    const name = await upgradeForLinux(async (each) => [`acme/${each}@1.0.0`])
    const root = await airGap.write({ 'main.tf': formatProviderRequirement(name, '1.0.0'), 'a/main.tf': 'locals {' })
    await airGap.pin(`${name}-mac`, root, MAC, '--no-strict')
    expect(await findGaps(`${name}-linux*`)).toEqual(UNKNOWN_ROOTS)
  })

  test('is a gap at a mirror that has imported from two mirrors, whose roots no file knows', async () => {
    const name = await upgradeForLinux(requireVersion('1.0.0'))
    await using sealed = await airGap.testbed.start({ mode: 'sealed' })
    await using other = await airGap.testbed.start()
    const file = airGap.testbed.newPath()
    await runAdminCommand(other, 'warm', ...(await requireVersion('1.0.0')(name)), MAC, '--pin=other')
    await runAdminCommand(other, 'export', file, '--pins=other')
    await runAdminCommand(sealed, 'import', file)
    expect(await findGaps(`${name}-*`, sealed)).toEqual({ ...UNKNOWN_ROOTS, exported: [] })
  })

  test('only an export of pin sets carries calls, and only for its own addresses', async () => {
    const name = await upgradeForLinux(requireVersion('1.0.0'))
    const listSets = async (...args: string[]) =>
      Array.from((await readFile(await airGap.export(...args), 'latin1')).matchAll(/"set": "(.*)"/g), ([, set]) => set)
    expect(await listSets(`--pins=${name}-mac`)).toEqual([`${name}-linux1.1.0`, `${name}-mac`])
    expect(await listSets(`acme/${name}`)).toEqual([])
  })
})

describe.skipIf(findGitHttpBackend() === undefined)('a new module version or commit that needs more', () => {
  const OLD = {
    'a/main.tf': 'module "b" {\n  source = "../b"\n}\n',
    'b/main.tf': '',
    'c/main.tf': '',
    'examples/d/main.tf': '',
  }

  /** The set NAME-old calls `directory`. Then NAME-new brings the version or commit in which `changed` needs more. */
  const upgrade = {
    async version(name: string, directory: string, changed: string) {
      await airGap.publishModule(name, '1.0.0', OLD)
      await airGap.pin(`${name}-old`, await airGap.writeRoot(formatModuleCall(name, '~> 1.0', `//${directory}`)))
      await airGap.transfer(`${name}-old`)
      await airGap.publishModule(name, '1.1.0', { ...OLD, [`${changed}/main.tf`]: NEEDS_ABSENT })
      await airGap.pin(`${name}-new`, await airGap.writeRoot(formatModuleCall(name, '1.1.0', '//c')))
    },
    async commit(name: string, directory: string, changed: string) {
      const repository = await airGap.testbed.publish(name, OLD)
      await airGap.pin(`${name}-old`, await airGap.writeRoot(formatGitCall(name, `//${directory}`)))
      await airGap.transfer(`${name}-old`)
      await repository.commit({ ...OLD, [`${changed}/main.tf`]: NEEDS_ABSENT })
      airGap.testbed.expire()
      await airGap.pin(`${name}-new`, await airGap.writeRoot(formatGitCall(name, '//c?ref=main')))
    },
  }

  describe.each(['version', 'commit'] as const)('for a %s', (kind) => {
    test('is no gap in a directory that nobody calls', async () => {
      const name = `m${++count}`
      await upgrade[kind](name, 'c', 'b')
      expect(await findGaps(`${name}-*`)).toEqual(NO_GAPS)
    })

    test.each([
      ['a', 'b'],
      ['examples/d', 'examples/d'],
    ])('is a gap of the set that calls %s, if %s has changed', async (directory, changed) => {
      const name = `m${++count}`
      await upgrade[kind](name, directory, changed)
      expect(await findGaps(`${name}-*`)).toEqual(expectGap('acme/absent', `${name}-old`))
    })
  })

  test.each(['version', 'commit'])('a provider is a gap for a root that got it with an earlier %s', async (kind) => {
    const name = `m${++count}`
    const repository = await airGap.testbed.publish(name)
    await airGap.publishModule(name, '1.0.0', { 'main.tf': '' })
    const root = await airGap.writeRoot(kind === 'version' ? formatModuleCall(name, '~> 1.0') : formatGitCall(name))
    await airGap.pin(`${name}-old`, root)
    await airGap.publishProvider(name, '1.0.0')
    await airGap.publishModule(name, '1.1.0', { 'main.tf': formatProviderRequirement(name) })
    await repository.commit({ 'main.tf': formatProviderRequirement(name) })
    await airGap.pin(`${name}-new`, root, MAC, '--platform=linux_amd64')
    const previous = await airGap.export(`--pins=${name}-*`)
    await airGap.publishProvider(name, '1.1.0')
    await airGap.pin(`${name}-new`, root, MAC)
    await airGap.pin(`${name}-other`, await airGap.writeRoot(formatProviderRequirement(name, '1.0.0')))

    const args = [airGap.testbed.newPath(), `--pins=${name}-*`, '--after', previous]
    const { stderr } = await runAdminCommand(airGap.online, 'export', ...args)

    expect(listGaps(stderr)).toEqual(expectGap(`${name} 1.1.0 for linux_amd64`, `${name}-old`).exported)
  })

  test('is no gap for a set that was exported complete with it, unless the file has only a part of that set', async () => {
    const name = `m${++count}`
    await airGap.publishProvider(name, '1.0.0')
    await airGap.publishModule(name, '1.0.0', { 'main.tf': '' })
    const root = await airGap.writeRoot(formatModuleCall(name, '~> 1.0'))
    await airGap.pin(name, root)
    const first = await airGap.export('--pins', name)
    await airGap.publishModule(name, '1.1.0', { 'main.tf': formatProviderRequirement(name) + formatGitCall('absent') })
    await airGap.pin(name, root, '--allow-missing=git::*')
    await runAdminCommand(airGap.sealed, 'import', first)
    expect(await findGaps(name)).toEqual(NO_GAPS)

    await using sealed = await airGap.testbed.start({ mode: 'sealed' })
    const part = await airGap.export('--pins', name, `acme/${name}/aws`)
    expect((await runAdminCommand(sealed, 'import', first, part)).stdout).toMatch(
      new RegExp(`gap: .*needs .*acme/${name} `),
    )
  })
})
