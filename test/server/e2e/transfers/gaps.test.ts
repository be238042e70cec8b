import { existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { describe, expect, test } from 'vitest'
import { itemOf, operate } from '../../../fixtures/git-stage.ts'
import { HOST } from '../../../fixtures/mirror-workspace.ts'
import { moduleCalls } from '../../../fixtures/module-client.ts'
import { gitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { AirGap, requires } from './air-gap.ts'

const BOTH = ['--platform=linux_amd64', '--platform=darwin_arm64']
const gap = new AirGap()

async function publishProvider(name: string, ...versions: string[]): Promise<void> {
  for (const version of versions)
    await gap.stage.origin.publish({ provider: `acme/${name}`, version, platforms: ['linux_amd64', 'darwin_arm64'] })
}

async function publishModule(name: string, version: string, files: Record<string, string>): Promise<string> {
  await gap.stage.publish(`${name}-${version}`, files)
  const location = `${itemOf(`${name}-${version}`)}.git?ref=v1.0.0`
  gap.stage.origin.publishModule({ module: `acme/${name}/aws`, version, location })
  return `--module=acme/${name}/aws@${version}`
}

async function listWanted(word: string, mirror = gap.sealed): Promise<string[]> {
  const { items } = JSON.parse((await operate(mirror, 'wanted', '--json')).stdout) as { items: { line: string }[] }
  return items.map(({ line }) => line).filter((line) => line.includes(word))
}

/** Transfers 1.0.0 for two platforms. Returns an export of 1.1.0 for one platform, which is the pin set NAME-linux. */
async function exportLinuxOnly(name: string): Promise<string> {
  await publishProvider(name, '1.0.0', '1.1.0')
  await gap.pin(name, `acme/${name}@1.0.0`, ...BOTH)
  expect((await gap.carry(name)).code).toBe(0)
  await gap.pin(`${name}-linux`, `acme/${name}@1.1.0`)
  return await gap.export('--pins', `${name}-linux`)
}

describe('a newer provider version that lacks a platform', () => {
  test('fails import --strict until the wanted line has brought the platform', async () => {
    const file = await exportLinuxOnly('alpha')
    const first = await operate(gap.sealed, 'import', file)
    expect(first).toMatchObject({ code: 0, stdout: expect.stringContaining('acme/alpha 1.1.0 lacks darwin_arm64') })
    expect((await operate(gap.sealed, 'import', file, '--strict')).code).toBe(1)
    const list = await gap.write({ wanted: (await listWanted('alpha')).join('\n') })
    await gap.pin('wanted', '--from-file', `${list}/wanted`)
    expect((await gap.carry('wanted')).code).toBe(0)
    expect((await operate(gap.sealed, 'import', file, '--strict')).code).toBe(0)
  })

  test('is named for a late file with an older version, and for each newer version while the gap is open', async () => {
    await operate(gap.sealed, 'import', await exportLinuxOnly('zeta'))
    await publishProvider('zeta', '1.0.1', '1.2.0')
    await gap.pin('zeta', 'acme/zeta@1.0.1', ...BOTH)
    expect((await gap.carry('zeta')).stdout).toContain(
      '1.1.0 lacks darwin_arm64, so roots may need a lock file to get 1.0.1',
    )
    await gap.pin('zeta', 'acme/zeta@1.2.0')
    expect((await gap.carry('zeta')).stdout).toContain('1.2.0 lacks darwin_arm64')
  })

  test('is no longer reported once it is dismissed', async () => {
    const file = await exportLinuxOnly('beta')
    expect((await operate(gap.sealed, 'import', file, '--strict')).code).toBe(1)
    await operate(gap.sealed, 'wanted', '--clear')
    expect((await operate(gap.sealed, 'import', file, '--strict')).code).toBe(0)
  })

  test('is reported by the next import if the first one was interrupted', async () => {
    const file = await exportLinuxOnly('gamma')
    await writeFile(`${file}.part`, (await readFile(file)).subarray(0, -1_800))
    expect((await operate(gap.sealed, 'import', `${file}.part`)).code).toBe(1)
    await gap.sealed.restart()
    expect(JSON.parse((await operate(gap.sealed, 'import', file, '--json')).stdout)).toMatchObject({
      items: [{ outcome: 'held' }],
      gaps: [{ wanted: `${HOST}/acme/gamma 1.1.0 darwin_arm64` }],
    })
  })

  test('is no gap if a later file of the same command has the platform, or if a policy bans the version', async () => {
    const file = await exportLinuxOnly('delta')
    await gap.pin('delta-mac', 'acme/delta@1.1.0', '--platform=darwin_arm64')
    expect((await operate(gap.sealed, 'import', '--strict', file, await gap.export('--pins', 'delta-mac'))).code).toBe(
      0,
    )
    await using banning = await gap.stage.start({
      mode: 'sealed',
      policy: { versions: { [`${HOST}/acme/delta`]: '!= 1.1.0' } },
    })
    expect((await operate(banning, 'import', '--strict', await gap.export('--pins', 'delta'), file)).code).toBe(0)
  })

  test('stops export --strict, unless only online clients use the platform', async () => {
    await exportLinuxOnly('epsilon')
    const file = gap.stage.newPath()
    for (const selection of ['acme/epsilon', '--pins=epsilon-linux']) {
      const result = await operate(gap.online, 'export', file, selection, '--strict')
      expect(result).toMatchObject({ code: 1, stderr: expect.stringContaining('1.1.0 lacks darwin_arm64') })
    }
    expect(existsSync(file)).toBe(false)
    expect(await listWanted('epsilon', gap.online)).toEqual([`${HOST}/acme/epsilon 1.1.0 darwin_arm64`])
    await gap.run('pin', 'delete', 'epsilon')
    await gap.export('--pins=epsilon-linux', '--strict')
  })
})

describe.skipIf(gitHttpBackend() === undefined)('a newer module version', () => {
  const call = (source: string, version?: string) => moduleCalls({ m: { source, ...(version && { version }) } })

  test.each([
    ['provider', requires('needed'), `${HOST}/acme/needed >= 1.0.0 linux_amd64`],
    ['module', call(`${HOST}/acme/other/aws//db`, '~> 2.0'), `module ${HOST}/acme/other/aws//db ~> 2.0`],
    ['repository', call(`${itemOf('other')}.git//db?ref=v3`), `module ${itemOf('other')}//db v3`],
  ])('that needs a missing %s in any directory is a gap for export and import', async (name, text, line) => {
    await gap.pin(name, await publishModule(name, '1.0.0', { 'main.tf': '', 'parts/a/main.tf': '' }))
    await gap.carry(name)
    await gap.pin(name, await publishModule(name, '1.1.0', { 'main.tf': '', 'parts/a/main.tf': text }))
    await gap.export(`acme/${name}/aws`)
    expect(await gap.carry(name)).toMatchObject({
      code: 1,
      stdout: expect.stringContaining('//parts/a can replace 1.0.0, but needs'),
    })
    for (const mirror of [gap.online, gap.sealed]) expect(await listWanted(line, mirror)).toEqual([line])
  })

  test('has no gap in examples, in new directories, or in directories that never worked', async () => {
    const old = { 'main.tf': '', 'examples/main.tf': '', 'unused/main.tf': requires('first') }
    await gap.pin('quiet', await publishModule('quiet', '1.0.0', old))
    await gap.carry('quiet')
    const text = requires('second')
    await gap.pin(
      'quiet',
      await publishModule('quiet', '1.1.0', {
        ...old,
        'examples/a.tf': text,
        'unused/main.tf': text,
        'new/main.tf': text,
      }),
    )
    await gap.export('acme/quiet/aws', '--strict')
    expect(await gap.carry('quiet')).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('1.1.0 can replace 1.0.0'),
    })
  })

  test('that leaves only a higher major version of a provider has a gap', async () => {
    await publishProvider('major', '1.0.0', '1.5.0', '2.0.0')
    for (const version of ['1.0.0', '1.5.0']) {
      await gap.pin(
        'major',
        'acme/major@1.0.0',
        await publishModule('major', version, { 'main.tf': requires('major', `>= ${version}`) }),
      )
      await gap.carry('major')
    }
    expect(await listWanted('major')).toEqual([`${HOST}/acme/major ~> 1.0, >= 1.5.0 linux_amd64`])
  })

  test('that rules out a provider version says so, and needs the platforms of that version', async () => {
    await publishProvider('raised', '1.0.0', '2.0.0')
    await gap.pin(
      'raised',
      await publishModule('raised', '1.0.0', { 'main.tf': requires('raised', '~> 1.0') }),
      ...BOTH,
    )
    await gap.carry('raised')
    await gap.pin('raised', await publishModule('raised', '1.1.0', { 'main.tf': requires('raised', '~> 2.0') }))
    const { stdout } = await gap.carry('raised')
    expect(stdout).toContain('roots that lock or require 1.0.0 must upgrade')
    expect(stdout).toContain(`needs ${HOST}/acme/raised 2.0.0 for darwin_arm64`)
  })
})

describe.skipIf(gitHttpBackend() === undefined)('a branch that moves', () => {
  test('behind a version of a registry module is named too', async () => {
    const repository = await gap.stage.publish('floating')
    gap.stage.origin.publishModule({
      module: 'acme/floating/aws',
      version: '1.0.0',
      location: `${itemOf('floating')}.git`,
    })
    await gap.pin('floating', '--module=acme/floating/aws')
    await gap.carry('floating')
    await repository.commit({ 'main.tf': requires('anchor') })
    gap.stage.expire()
    await gap.run('refresh', 'acme/floating/aws', '1.0.0')
    expect(await gap.run('export', gap.stage.newPath(), '--pins', 'floating')).toMatch(/gap: .*acme\/anchor/)
    expect((await gap.carry('floating')).stdout).toMatch(/1\.0\.0 moved from .*gap: .*acme\/anchor/s)
  })

  test('has its gaps named even if a branch that it calls breaks too, or an earlier gap is still open', async () => {
    const call = moduleCalls({ m: { source: `${itemOf('pair-inner')}.git?ref=main` } })
    const [inner, outer] = [
      await gap.stage.publish('pair-inner'),
      await gap.stage.publish('pair-outer', { 'call.tf': call }),
    ]
    const carry = async () => {
      await gap.run('warm', itemOf('pair-inner'), itemOf('pair-outer'), '--no-follow-modules', '--pin', 'pair')
      return (await gap.carry('pair')).stdout
    }
    await carry()
    await inner.commit({ 'main.tf': requires('inner') })
    await outer.commit({ 'main.tf': requires('outer') })
    expect(await carry()).toContain(`needs ${HOST}/acme/outer`)
    await inner.commit({ 'main.tf': requires('later') })
    expect(await carry()).toContain(`needs ${HOST}/acme/later`)
  })

  test('is compared in its submodules too', async () => {
    const vendor = await gap.stage.publish('vendor', { 'envs/test/main.tf': '' })
    const commits = [
      vendor.git('rev-parse', 'HEAD'),
      await vendor.commit({ 'envs/test/main.tf': requires('vendored') }),
    ]
    const parent = await gap.stage.publish('parent', {
      '.gitmodules': '[submodule "v"]\npath = v\nurl = ../vendor.git\n',
    })
    let output = ''
    for (const commit of commits) {
      parent.git('update-index', '--add', '--cacheinfo', `160000,${commit},v`)
      parent.git('commit', '--quiet', '-m', 'bump')
      await gap.pin('parent', itemOf('parent'))
      output = (await gap.carry('parent')).stdout
    }
    expect(output).toMatch(/gap: .* \/\/v\/envs\/test .*acme\/vendored/)
  })

  test('is named, with what its new commit lacks', async () => {
    const repository = await gap.stage.publish('moving', { 'main.tf': '', 'db/main.tf': '', 'old/main.tf': '' })
    const carry = async () => {
      await gap.pin('moving', `--module=${itemOf('moving')}?ref=main`)
      return await gap.carry('moving')
    }
    await carry()
    await repository.commit({ 'db/main.tf': '# harmless' })
    expect(await carry()).toMatchObject({ code: 0, stdout: expect.stringContaining('acme/moving main moved from') })

    repository.git('rm', '--quiet', 'old/main.tf')
    await repository.commit({ 'db/main.tf': requires('database') })
    await gap.run('refresh', itemOf('moving'))
    for (const output of [await gap.run('export', gap.stage.newPath(), itemOf('moving')), (await carry()).stdout]) {
      expect(output).toMatch(/gap: .* \/\/db .*acme\/database/)
      expect(output).toMatch(/gap: .*no directory "old"/)
    }
  })
})

test.runIf(gitHttpBackend())('a missing directory is wanted from a branch, but never from a release tag', async () => {
  const repository = await gap.stage.publish('named')
  repository.git('tag', 'vpc-1.2.3')
  repository.git('branch', 'v2.0.0')
  await gap.pin('named', itemOf('named'))
  await gap.carry('named')
  for (const ref of ['vpc-1.2.3', 'v2.0.0'])
    await gap.sealed.ask(
      `/v1/client/explain-ref?${new URLSearchParams({ repository: itemOf('named'), ref, directory: 'new' })}`,
    )
  const { stdout } = await operate(gap.sealed, 'wanted')
  expect(stdout.match(/named\/\/new .*/g)).toEqual(['named//new v2.0.0'])
})
