import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { CLIENT_PROGRAM, findPrograms } from '../../../clients.ts'
import { gitClientEnv } from '../../../fixtures/git-client.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { canIsolateNetwork, type IsolatedNetwork, openIsolatedNetwork } from '../../../fixtures/isolated-network.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import {
  expectInitSucceeds,
  formatModuleCalls,
  getMirrorIpUrl,
  readInstalledModuleDirs,
  recommendedCliConfig,
  type TestModuleCall,
} from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { CURRENT_PLATFORM, createWorkspace, terraformAvailable } from '../../../fixtures/terraform-cli.ts'

const ready = terraformAvailable() !== undefined && findGitHttpBackend() !== undefined && canIsolateNetwork()
/** Tests that do not depend on the client run with the first one only. */
const isRepetition = process.env[CLIENT_PROGRAM] !== undefined
const [terragrunt] = findPrograms('terragrunt')

/**
 * A git module calls its submodule, which calls a registry module, which calls a git module by ssh. Another submodule
 * has `update = none`, and cannot be fetched.
 */
const CHAIN = { outer: { source: `${getGitItemName('outer')}.git//stack?ref=v2.0.0` } }
const END_OF_CHAIN = { 'outer.inner.registry.leaf': '# one' }

let testbed: GitTestbed
let commit: string

beforeAll(async () => {
  if (!ready) return
  testbed = await GitTestbed.open()
  const leaf = await testbed.publish('leaf')
  commit = leaf.git('rev-parse', 'HEAD')
  leaf.git('branch', 'old')
  await leaf.commit({ 'main.tf': '# two' })
  const bySsh = `git::ssh://git@${REGISTRY_HOST}/git/acme/leaf.git?ref=v1.0.0`
  await testbed.publish('registered', { 'main.tf': formatModuleCalls({ leaf: { source: bySsh } }) })
  testbed.origin.publishModule({
    module: 'acme/net/aws',
    version: '1.0.0',
    location: `${getGitItemName('registered')}.git?ref=v1.0.0`,
  })
  await testbed.origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  await publishOuter()
})
afterAll(() => testbed?.[Symbol.asyncDispose]())

async function publishOuter(): Promise<void> {
  const registry = { source: `${REGISTRY_HOST}/acme/net/aws`, version: '1.0.0' }
  const inner = await testbed.publish('inner', { 'part/main.tf': formatModuleCalls({ registry }) })
  const scripts = await testbed.publish('scripts')
  const uncalled = formatModuleCalls({ none: { source: getGitItemName('none') } })
  const outer = await testbed.publish('outer', {
    'main.tf': uncalled,
    'versions.tf': `terraform {\n  required_providers {\n    widget = { source = "${REGISTRY_HOST}/acme/widget" }\n  }\n}\n`,
    'stack/main.tf': formatModuleCalls({ inner: { source: '../inner/part' } }),
  })
  await symlink('../versions.tf', join(outer.path, 'stack/versions.tf'))
  for (const [name, { path }] of Object.entries({ inner, scripts, skipped: scripts }))
    outer.git('-c', 'protocol.file.allow=always', 'submodule', '--quiet', 'add', `file://${path}`, name)
  outer.git('config', '--file=.gitmodules', 'submodule.inner.url', '../inner.git')
  outer.git('config', '--file=.gitmodules', 'submodule.scripts.url', `git@${REGISTRY_HOST}:git/acme/scripts.git`)
  outer.git('config', '--file=.gitmodules', 'submodule.skipped.url', '../private.git')
  outer.git('config', '--file=.gitmodules', 'submodule.skipped.update', 'none')
  await outer.commit({}, { tag: 'v2.0.0' })
  await outer.commit({ 'stack/main.tf': uncalled })
}

function isolateNetwork(mirror: TestMirror): Promise<IsolatedNetwork> {
  const originPort = Number(testbed.origin.address.split(':').at(-1))
  return openIsolatedNetwork(testbed.newPath(), Number(new URL(mirror.url).port), originPort)
}

/** Runs `init` in a network that has only the mirror. Returns `main.tf` of each module. */
async function install(mirror: TestMirror, calls: Record<string, TestModuleCall>): Promise<Record<string, string>> {
  await using network = await isolateNetwork(mirror)
  await using workspace = await createWorkspace({
    providers: {},
    caPem: mirror.caPem,
    cliConfig: recommendedCliConfig(getMirrorIpUrl(mirror)),
    env: await gitClientEnv(mirror, testbed.directory.path),
    runner: network.runner,
  })
  await writeFile(join(workspace.dir, 'main.tf'), formatModuleCalls(calls))
  await expectInitSucceeds(workspace, mirror)
  expect(await workspace.installed()).toEqual([`${REGISTRY_HOST}/acme/widget/1.0.0/${CURRENT_PLATFORM}`])
  const texts: Record<string, string> = {}
  for (const [name, directory] of Object.entries(await readInstalledModuleDirs(workspace)))
    texts[name] = await readFile(join(directory, 'main.tf'), 'utf8')
  return texts
}

describe.skipIf(!ready)('a client that can reach only the mirror', () => {
  test('installs a provider and modules with every form of git source, from a cold and then a sealed mirror', async () => {
    const url = `${getGitItemName('leaf')}.git`
    const forms = {
      head: { source: url },
      branch: { source: `${url}?ref=old` },
      commit: { source: `${url}?ref=${commit}` },
      short: { source: `${url}?ref=${commit.slice(0, 8)}` },
      shallow: { source: `${url}?ref=v1.0.0&depth=1` },
      scp: { source: `git@${REGISTRY_HOST}:git/acme/leaf.git?ref=old` },
    }
    const expected = { ...Object.fromEntries(Object.keys(forms).map((name) => [name, '# one'])), head: '# two' }
    const directory = testbed.newPath()
    {
      await using online = await startMirror({ ...testbed.options(), directory })
      expect(await install(online, { ...CHAIN, ...forms })).toMatchObject({ ...END_OF_CHAIN, ...expected })
    }
    if (isRepetition) return
    testbed.origin.reset()
    await using sealed = await startMirror({ ...testbed.options({ mode: 'sealed' }), directory })
    expect(await install(sealed, CHAIN)).toMatchObject(END_OF_CHAIN)
    expect(testbed.origin.connections).toBe(0)
  })

  test.skipIf(isRepetition)(
    'installs nested git and registry modules from a sealed mirror after warm, export and import',
    async () => {
      await using outside = await testbed.start()
      await using sealed = await testbed.start({ mode: 'sealed' })
      const [directory, file] = [testbed.newPath(), testbed.newPath()]
      await mkdir(directory)
      await writeFile(join(directory, 'main.tf'), formatModuleCalls(CHAIN))
      const warm = (...args: string[]) => runAdminCommand(outside, 'warm', '--platform', CURRENT_PLATFORM, ...args)
      const plan = async (source: string) => JSON.parse((await warm(source, '--dry-run', '--json')).stdout).items
      expect(await plan(directory)).toMatchObject([{ item: getGitItemName('outer'), outcome: 'fetch' }])
      const warmed = await warm(directory, '--pin', 'site')
      expect(warmed.code, warmed.stdout + warmed.stderr).toBe(0)
      expect(await plan(directory)).toMatchObject(Array(6).fill({ outcome: 'held' }))
      expect(await plan(getGitItemName('leaf').replace('acme', 'other'))).toMatchObject([{ outcome: 'refused' }])
      expect((await warm(getGitItemName('leaf'), 'v9')).stdout).toContain('has no tag, branch or commit "v9"')
      expect((await warm(`${getGitItemName('leaf')}//typo`)).stdout).toContain('has no directory "typo"')
      expect((await runAdminCommand(outside, 'export', file, '--pins', 'site')).stdout).toContain('exported 6 items')
      expect((await runAdminCommand(sealed, 'import', file)).code).toBe(0)
      expect(await install(sealed, CHAIN)).toMatchObject(END_OF_CHAIN)
    },
  )

  test.skipIf(isRepetition)(
    'warm --strict fails for a module with Git LFS files, unless GIT_LFS_SKIP_SMUDGE is set',
    async () => {
      const large = await testbed.publish('large', { '.gitattributes': '*.zip filter=lfs\n' })
      await large.commit({ 'code.zip': `version https://git-lfs.github.com/spec/v1\noid sha256:${'a'.repeat(64)}\n` })
      await using mirror = await testbed.start()
      expect((await runAdminCommand(mirror, 'warm', '--strict', getGitItemName('large'), 'v1.0.0')).code).toBe(0)
      const { code, stdout } = await runAdminCommand(mirror, 'warm', '--strict', getGitItemName('large'))
      expect([code, stdout]).toEqual([1, expect.stringContaining('has files in Git LFS, such as code.zip')])
      const root = testbed.newPath()
      await mkdir(root)
      await writeFile(join(root, 'main.tf'), `module "a" { source = "${getGitItemName('large')}.git" }`)
      const warmRoot = async (...flags: string[]) =>
        (await runAdminCommand(mirror, 'warm', '--strict', root, ...flags)).code
      expect([await warmRoot(), await warmRoot('--env', 'GIT_LFS_SKIP_SMUDGE=1')]).toEqual([1, 0])
    },
  )

  test.skipIf(isRepetition || terragrunt === undefined)(
    'Terragrunt fetches its git source through the mirror',
    async () => {
      await using mirror = await testbed.start()
      await using network = await isolateNetwork(mirror)
      const script = `export TG_TF_PATH="$1"; shift; exec '${terragrunt}' run --non-interactive -- "$@"`
      const runner = [...network.runner, 'bash', '-euc', script, 'job']
      const env = await gitClientEnv(mirror, testbed.directory.path)
      await using workspace = await createWorkspace({ providers: {}, cliConfig: '', env, runner })
      await writeFile(
        join(workspace.dir, 'terragrunt.hcl'),
        `terraform {\n  source = "${getGitItemName('leaf')}.git?ref=v1.0.0"\n}\n`,
      )
      await expectInitSucceeds(workspace, mirror)
      expect((await runAdminCommand(mirror, 'list', '--repositories')).stdout).toContain(getGitItemName('leaf'))
    },
  )
})
