import { join } from 'node:path'
import { afterEach, beforeAll, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { AirGapTestbed, formatGitCall, formatModuleCall, formatProviderRequirement } from './air-gap.ts'

const airGap = new AirGapTestbed()
const ALLOW_ALL = '--allow-missing=*'
const PLATFORMS = '--platform=linux_amd64,darwin_arm64'
const PRESENT = formatProviderRequirement('present', '1.0.0')
const LOCKS_2_0_0 = `provider "${REGISTRY_HOST}/acme/present" {\n  version = "2.0.0"\n}\n`
const call = (source: string, name = 'm') => formatModuleCalls({ [name]: { source } })
const warm = (...args: string[]) => runAdminCommand(airGap.online, 'warm', ...args)
const check = (...args: string[]) => runAdminCommand(airGap.sealed, 'warm', ...args)
const listPrintedOptions = (output: string) =>
  Array.from(output.matchAll(/--allow-missing '([^']+)'/g), ([, pattern]) => `--allow-missing=${pattern}`)
let sets = 0

afterEach(async () => {
  airGap.testbed.origin.reset()
  await airGap.setOnlinePolicy({})
})

describe.skipIf(findGitHttpBackend() === undefined)('warm --allow-missing', () => {
  beforeAll(async () => {
    await airGap.publishProvider('present', '1.0.0')
    await airGap.testbed.origin.publish({ provider: 'acme/mac', version: '1.0.0', platforms: ['darwin_arm64'] })
    await airGap.testbed.publish('repo')
    await airGap.publishModule('present', '1.0.0', { 'main.tf': '' })
    airGap.testbed.origin.publishModule({
      module: 'acme/bucket/aws',
      version: '1.0.0',
      location: 's3::https://s3.example.test/m.zip',
    })
  })

  test.each([
    ['a bucket', call('s3::https://s3.example.test/m.zip')],
    ['a source with a password', call('git::https://ci:hunter2/x@code.example.test/acme/m.git')],
    ['a git server that is not mirrored', call('git::https://code.example.test/acme/m.git//a?ref=v1')],
    ['a registry that is not mirrored', call('registry.unlisted.test/acme/m/aws')],
    ['a platform that is not published', formatProviderRequirement('mac')],
    ['a registry module in a bucket', formatModuleCall('bucket', '~> 1.0')],
    ['a module that is not published', formatModuleCall('absent', '~> 1.0')],
    ['a tag that is not published', formatGitCall('repo', '?ref=v9.0.0')],
  ])('prints the option for %s, with which the warm, the transfer and the last check succeed', async (_, code) => {
    const pin = `set${++sets}`
    const failed = await warm(await airGap.writeRoot(PRESENT, code), PLATFORMS, '--pin', pin)
    const options = listPrintedOptions(failed.stdout)
    expect({ code: failed.code, options }).toMatchObject({ code: 1, options: [expect.not.stringContaining('hunter2')] })

    const edited = await airGap.writeRoot('# moves the call', PRESENT, code)
    expect(await airGap.run('warm', edited, PLATFORMS, '--pin', pin, ...options)).toContain(
      'its own dependencies are not warmed',
    )
    expect((await runAdminCommand(airGap.sealed, 'import', await airGap.export('--pins', pin))).code).toBe(0)
    for (const mode of [[], ['--dry-run']]) expect((await check(edited, PLATFORMS, ...mode, ...options)).code).toBe(0)
  })

  test('leaves the set complete even if nothing else is needed', async () => {
    await airGap.pin('empty', await airGap.writeRoot(PRESENT))
    const root = await airGap.writeRoot(call('s3::https://s3.example.test/m.zip'))
    expect((await warm(root, '--pin=empty')).code).toBe(1)
    await airGap.pin('empty', root, ALLOW_ALL)
    const set = JSON.parse(await airGap.run('pin', 'show', 'empty', '--json'))
    expect(set).toMatchObject({ items: [] })
    expect(set).not.toHaveProperty('incomplete')
  })

  test('stays strict about what no pattern matches', async () => {
    const root = await airGap.writeRoot(
      call('s3::https://s3.example.test/a.zip', 'a'),
      call('s3::https://s3.example.test/b.zip'),
    )
    const { code, stdout } = await warm(root, '--allow-missing=*/a.zip')
    expect(code).toBe(1)
    expect(listPrintedOptions(stdout)).toEqual(['--allow-missing=s3::https://s3.example.test/b.zip'])
  })

  test('prints one line for each cause, which accepts all of its items', async () => {
    const sources = ['a', 'b', 'c', 'd', 'e'].flatMap((name) => [
      call(`s3::https://s3.example.test/${name}.zip`, `s3-${name}`),
      call(`registry.unlisted.test/acme/${name}/aws`, `other-${name}`),
    ])
    const root = await airGap.writeRoot(...sources)
    const { stdout } = await warm(root)
    expect(stdout.split('\n').filter((line) => line.includes('--allow-missing'))).toHaveLength(2)
    expect(listPrintedOptions(stdout), stdout).toContain('--allow-missing=registry.unlisted.test/*')
    expect((await warm(root, ...listPrintedOptions(stdout))).code).toBe(0)
  })

  const rejectingLock = `provider "${REGISTRY_HOST}/acme/present" {\n  version = "1.0.0"\n  hashes = ["zh:${'0'.repeat(64)}"]\n}\n`
  test.each<[string, Record<string, string>, string[]]>([
    ['a failed verification', { 'main.tf': PRESENT, '.terraform.lock.hcl': rejectingLock }, []],
    ['an invalid file', { 'main.tf': PRESENT, 'other/main.tf': 'locals {' }, []],
    ['an invalid constraint', { 'main.tf': formatModuleCall('absent', 'newest') }, []],
    [
      'an invalid version for Terragrunt',
      { 'terragrunt.hcl': `terraform {\n  source = "tfr://${REGISTRY_HOST}/acme/absent/aws?version=1.x"\n}\n` },
      [],
    ],
    ['contradictory constraints', { 'main.tf': formatProviderRequirement('present', '1.0.0, 2.0.0') }, []],
    ['a local path without ./', { 'main.tf': call('modules/vpc') }, []],
    ['an invalid git ref', { 'main.tf': formatGitCall('repo', '?ref=a..b') }, []],
    [
      'a version for a bucket',
      { 'main.tf': formatModuleCalls({ m: { source: 's3::https://s3.example.test/m.zip', version: '1.0.0' } }) },
      [],
    ],
    ['a named provider', { 'main.tf': PRESENT }, ['acme/present@9.0.0']],
    ['a named provider that code needs too', { 'main.tf': formatProviderRequirement('mac') }, ['acme/mac']],
    [
      'a named module that code calls too',
      { 'main.tf': formatModuleCall('absent', '1.0.0') },
      ['--module=acme/absent/aws@1.0.0'],
    ],
  ])('never accepts %s', async (_, files, named) => {
    const { code, stdout } = await warm(await airGap.write(files), ...named, ALLOW_ALL)
    expect({ code, options: listPrintedOptions(stdout) }, stdout).toEqual({ code: 1, options: [] })
  })

  test.each([
    ['a provider that was never listed', formatProviderRequirement('unlisted')],
    ['a version that an old list lacks', formatProviderRequirement('present', '2.0.0')],
    ['a tag that an old copy lacks', formatGitCall('repo', '?ref=v2.0.0')],
  ])('never accepts an outage for %s, and the set keeps its items', async (_, code) => {
    const pin = `set${++sets}`
    await airGap.pin(pin, await airGap.writeRoot(PRESENT, formatGitCall('repo', '?ref=v1.0.0')))
    airGap.testbed.origin.fault({}, { status: 503 })
    airGap.testbed.expire(3_600_000)
    const { stdout } = await warm(await airGap.writeRoot(code), '--pin', pin, ALLOW_ALL, '--no-strict')
    airGap.testbed.origin.reset()
    airGap.testbed.expire(3_600_000)
    expect(stdout).toContain('warm failed')
    expect(stdout).not.toMatch(/--allow-missing|Correct the address/)
    expect(await airGap.run('pin', 'show', pin)).toContain('acme/present 1.0.0')
  })

  test.each<[string, Record<string, string>]>([
    ['a provider version', { 'main.tf': formatProviderRequirement('present', '2.0.0') }],
    ['a locked version', { 'main.tf': formatProviderRequirement('present'), '.terraform.lock.hcl': LOCKS_2_0_0 }],
    ['a module version', { 'main.tf': formatModuleCall('present', '2.0.0') }],
    ['a tag', { 'main.tf': formatGitCall('repo', '?ref=v2.0.0') }],
  ])("at a sidecar, accepts %s that the parent lacks only while the parent's origin is up", async (_, files) => {
    const { testbed, online } = airGap
    const parent = { url: online.url, caFile: join(online.dataDir, 'trust/ca.pem') }
    await using sidecar = await testbed.start({ parent, git: { [REGISTRY_HOST]: { include: ['**'] } }, hosts: {} })
    const root = await airGap.write(files)
    const warmAtSidecar = () => runAdminCommand(sidecar, 'warm', root, '--for=terraform', ALLOW_ALL)
    testbed.expire(3_600_000)
    expect(await warmAtSidecar()).toMatchObject({ code: 0, stdout: expect.stringContaining('Accepted') })
    testbed.origin.fault({}, { status: 503 })
    testbed.expire(3_600_000)
    expect(await warmAtSidecar()).toMatchObject({
      code: 1,
      stdout: expect.stringMatching(/after the outage|status 503/),
    })
  })

  test("the API names each pattern, and accepts the patterns of a request's query and body together", async () => {
    const [a, b] = ['a', 'b'].map((name) => `s3::https://s3.example.test/${name}.zip`) as [string, string]
    const configuration = { 'main.tf': call(a, 'a') + call(b, 'b') }
    const post = (query: string) =>
      requestAdmin(airGap.online, `/warm?wait=true${query}`, {
        method: 'POST',
        body: { configuration, allowMissing: [a] },
      })
    expect(await post('')).toMatchObject({ status: 422, json: { coverage: { notCovered: [{ allowMissing: b }] } } })
    expect((await post('&allowMissing=*/b.zip')).status).toBe(201)
    expect((await post('&allowMissing=')).status).toBe(400)
  })

  test('records the patterns in the audit log, without secrets', async () => {
    await warm(
      await airGap.writeRoot(PRESENT),
      '--allow-missing=s3::*',
      '--allow-missing=https://ci:hunter2@files.example.test/*',
    )
    const log = await airGap.run('audit', '--action=warm')
    expect(log).toContain('allowed to be missing: s3::*, https://…@files.example.test/*')
    expect(await airGap.run('audit', '--json')).not.toContain('hunter2')
  })
})

describe.skipIf(findGitHttpBackend() === undefined)('the check at a sealed mirror', () => {
  const banned = (name: string) => `${REGISTRY_HOST}/acme/${name}`
  async function transferBans(policy: object): Promise<void> {
    await airGap.setOnlinePolicy(policy)
    expect((await airGap.transfer('needed')).code).toBe(0)
  }

  beforeAll(async () => {
    await airGap.publishProvider('needed', '1.0.0', '1.1.0')
    const module = await airGap.publishModule('needed', '1.0.0', { 'main.tf': '' })
    await airGap.testbed.publish('needed')
    await airGap.pin(
      'needed',
      await airGap.writeRoot(formatGitCall('needed')),
      'acme/needed@1.0.0',
      'acme/needed@1.1.0',
      module,
    )
    await transferBans({})
  })

  const NOT_1_1 = { versions: { [banned('needed')]: '!= 1.1.0' } }
  const lock = `provider "${banned('needed')}" {\n  version = "1.1.0"\n}\n`
  test.each<[string, object, Record<string, string>]>([
    ['an exact version', NOT_1_1, { 'main.tf': formatProviderRequirement('needed', '1.1.0') }],
    ['a locked version', NOT_1_1, { 'main.tf': formatProviderRequirement('needed'), '.terraform.lock.hcl': lock }],
    [
      "a module's only version",
      { versions: { [banned('needed/aws')]: '!= 1.0.0' } },
      { 'main.tf': formatModuleCall('needed', '~> 1.0') },
    ],
    [
      'a repository',
      { git: { exclude: [`${REGISTRY_HOST}/git/acme/needed`] } },
      { 'main.tf': formatGitCall('needed') },
    ],
    [
      'a version that never crossed',
      { versions: { [banned('needed')]: '< 2.0.0' } },
      { 'main.tf': formatProviderRequirement('needed', '2.0.0') },
    ],
    [
      'a range that never crossed',
      { versions: { [banned('needed')]: '< 2.0.0' } },
      { 'main.tf': formatProviderRequirement('needed', '~> 2.0') },
    ],
  ])('fails if a ban hides %s, whatever is allowed to be missing', async (_, policy, files) => {
    await transferBans(policy)
    const root = await airGap.write(files)
    const stdout = expect.stringContaining('it is banned at this mirror')
    for (const mode of [[], ['--dry-run']])
      expect(await check(root, ALLOW_ALL, ...mode)).toMatchObject({ code: 1, stdout })
  })

  test('passes if no root needs the banned version, and an operator can still warm it online', async () => {
    await transferBans(NOT_1_1)
    expect((await check(await airGap.writeRoot(formatProviderRequirement('needed')))).code).toBe(0)
    expect((await check(`${banned('needed')}@1.1.0`)).code).toBe(0)
    expect((await warm(await airGap.writeRoot(formatProviderRequirement('needed', '1.1.0')))).code).toBe(0)
  })
})
