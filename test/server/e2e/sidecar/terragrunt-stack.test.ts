import { join } from 'node:path'
import { expect, test } from 'vitest'
import { formatRequiredProviders } from '../../../client/laptop.ts'
import { findPrograms } from '../../../clients.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'
import { CURRENT_PLATFORM, createWorkspace, formatHostBlock } from '../../../fixtures/terraform-cli.ts'
import { hasPrograms } from '../../../prerequisites.ts'

const LOCK = '.terraform.lock.hcl'
const [APP, NESTED, FLAT, OWN] = [
  '.terragrunt-stack/app',
  '.terragrunt-stack/inner/.terragrunt-stack/app',
  'flat',
  '.terragrunt-stack/own',
] as const

const lock = (version: string) => `provider "${REGISTRY_HOST}/acme/widget" {\n  version = "${version}"\n}\n`
const block = (type: string, name: string, source: string, more = '') =>
  `${type} "${name}" {\n  source = "${source}"\n  path = "${name}"\n  ${more}\n}\n`
const unit = (name: string) => ({
  [`units/${name}/terragrunt.hcl`]: '',
  [`units/${name}/main.tf`]: formatRequiredProviders({ widget: '~> 1.0' }),
})

/** A repository whose units install these versions. The origin lacks the version of every other lock file. */
const repository = (versions: Record<typeof APP | typeof NESTED | typeof FLAT | typeof OWN, string>) => ({
  ...unit('app'),
  ...unit('own'),
  [`units/own/${LOCK}`]: lock(versions[OWN]),
  'stacks/inner/terragrunt.stack.hcl': block('unit', 'app', '../../../units/app'),
  'live/terragrunt.stack.hcl':
    block('unit', 'app', '../units/app') +
    block('stack', 'inner', '../stacks/inner') +
    block('unit', 'flat', '../units/app', 'no_dot_terragrunt_stack = true') +
    block('unit', 'own', '../units/own'),
  ...Object.fromEntries(([APP, NESTED, FLAT] as const).map((path) => [`live/${path}/${LOCK}`, lock(versions[path])])),
  [`live/${OWN}/${LOCK}`]: lock('1.0.99'),
  [`live/.terragrunt-stack/removed/${LOCK}`]: lock('1.0.99'),
})

/** Initializes the stack in a directory. Returns the version that each unit has installed. */
async function initStack(directory: string, { url, caPem }: TestMirror): Promise<Record<string, string>> {
  const [terragrunt] = findPrograms('terragrunt')
  const script = `export TG_TF_PATH="$1"; shift; cd '${directory}'; exec '${terragrunt}' stack run --non-interactive -- "$@"`
  await using job = await createWorkspace({
    providers: {},
    cliConfig: formatHostBlock(REGISTRY_HOST, { 'providers.v1': `${url}v1/providers/${REGISTRY_HOST}/` }),
    caPem,
    env: { TG_NO_COLOR: 'true' },
    runner: ['bash', '-euc', script, 'job'],
  })
  const { code, output } = await job.run(['init'])
  expect(code, output).toBe(0)
  const lines = output.matchAll(/\[(\S+)\] .* Installed \S+ v(\S+)/g)
  return Object.fromEntries(Array.from(lines, ([, path, version]) => [path, version]))
}

test.runIf(hasPrograms('terragrunt', 'terraform'))(
  'Terragrunt installs the locked versions of a stack beside a seeded sidecar, before and after a provider upgrade',
  async () => {
    await using testbed = await GitTestbed.open()
    for (const version of ['1.0.0', '1.1.0', '1.2.0', '1.3.0', '1.4.0', '1.5.0', '1.9.0'])
      await testbed.origin.publish({ provider: 'acme/widget', version, platforms: [CURRENT_PLATFORM] })
    await using online = await testbed.start()
    const before = { [APP]: '1.0.0', [NESTED]: '1.1.0', [FLAT]: '1.2.0', [OWN]: '1.3.0' }
    for (const versions of [before, { ...before, [APP]: '1.4.0', [NESTED]: '1.5.0' }]) {
      await using checkout = await TempSourceDirectory.create(repository(versions))
      const live = join(checkout.path, 'live')
      const options = ['--strict', '--for', 'terraform', '--platform', CURRENT_PLATFORM, '--pin', 'live']
      const warmed = await runAdminCommand(online, 'warm', live, ...options)
      expect(warmed.code, warmed.stdout).toBe(0)
      expect(warmed.stdout).not.toContain('1.9.0')
      const seed = testbed.newPath()
      expect(await runAdminCommand(online, 'export', seed, '--pins', 'live')).toMatchObject({ code: 0 })
      await using sidecar = await testbed.start({ seed, mode: 'sealed' })
      expect(await initStack(live, sidecar)).toEqual(versions)
    }
  },
)

test.runIf(hasPrograms('git'))(
  'warm notes that a fetched stack with update_source_with_cas needs gitconfig-all',
  async () => {
    const cas = 'update_source_with_cas = true'
    const catalog = {
      'module/main.tf': '',
      'unit/terragrunt.hcl': `terraform {\n  source = "..//module"\n  ${cas}\n}\n`,
      'stack/terragrunt.stack.hcl': block('unit', 'app', '..//unit', cas),
    }
    await using testbed = await GitTestbed.open()
    await testbed.publish('catalog', catalog)
    await using mirror = await testbed.start()
    await using checkout = await TempSourceDirectory.create({
      ...catalog,
      'local/terragrunt.stack.hcl': block('stack', 'a', '..//stack', cas),
      'remote/terragrunt.stack.hcl': block('stack', 'a', `${getGitItemName('catalog')}.git//stack?ref=v1.0.0`, cas),
    })
    const warm = (path: string) => runAdminCommand(mirror, 'warm', '--strict', join(checkout.path, path))
    expect(await warm('local')).toMatchObject({ code: 0, stdout: expect.not.stringContaining('note:') })
    expect(await warm('remote')).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/gitconfig-all:\n .*stack\/terragrunt.stack.hcl:4\n .*unit\/terragrunt.hcl:3\n/),
    })
  },
)
