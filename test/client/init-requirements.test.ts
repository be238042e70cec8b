import { symlink } from 'node:fs/promises'
import { expect, test } from 'vitest'
import type { ExecSessionSettings } from '../../src/client/exec/session.ts'
import { ExecTrafficRecorder } from '../../src/client/exec/traffic-recorder.ts'
import { readDeclaredProviders } from '../../src/client/prepare/declared-providers.ts'
import { parseInitCommand } from '../../src/client/prepare/init-command.ts'
import { readFailedInitRequirements } from '../../src/client/prepare/init-requirements.ts'
import { CURRENT_PLATFORM } from '../../src/client/prepare/prepare-provider.ts'
import type { TerraformOrTofu } from '../../src/terraform/protocol/client-configuration.ts'
import { stubOf } from '../fixtures/stub.ts'
import { type FileContentsByPath, tempDirectoryWithFiles, writeFileTree } from '../server/in-house/in-house-fixture.ts'

const MAIN = { 'main.tf': 'terraform {\n  required_providers {\n    aws = { version = "~> 5.0" }\n  }\n}\n' }
const INSTALLED = { [`.terraform/providers/registry.terraform.io/hashicorp/aws/5.1.0/${CURRENT_PLATFORM}/program`]: '' }

const settings = stubOf<ExecSessionSettings>({ url: 'http://127.0.0.1:1/', origins: ['registry.terraform.io'] })
const session = { settings, loadResult: async () => undefined }

async function listRequirements(
  client: TerraformOrTofu,
  files: FileContentsByPath,
  ...flags: string[]
): Promise<string[]> {
  const init = parseInitCommand(client, [client, `-chdir=${await tempDirectoryWithFiles(files)}`, 'init', ...flags], {})
  const requirements =
    init && (await readFailedInitRequirements(init, { env: {}, session }, new AbortController().signal))
  return requirements?.map(({ address, version }) => `${address} ${version}`) ?? []
}

test('an installed provider that may come from elsewhere is not reported as a requirement, except with -upgrade', async () => {
  const files = { ...MAIN, ...INSTALLED }
  expect(await listRequirements('terraform', files)).toEqual([])
  expect(await listRequirements('terraform', files, '-upgrade')).toEqual(['registry.terraform.io/hashicorp/aws ~> 5.0'])
})

test('a computed provider gets its variables from the command line and the environment of init', async () => {
  const files = {
    'main.tf': 'terraform {\n  required_providers {\n    p = { source = var.s, version = "1.0.0" }\n  }\n}\n',
    'variables.tf': 'variable "s" {\n  const = true\n  default = "acme/default"\n}\n',
  }
  expect(await listRequirements('terraform', files, '-var', 's=acme/flag')).toEqual([
    'registry.terraform.io/acme/flag 1.0.0',
  ])
  const readDeclared = async (...flags: string[]) => {
    const argv = ['terraform', `-chdir=${await tempDirectoryWithFiles(files)}`, 'init', ...flags]
    const init = parseInitCommand('terraform', argv, {})
    return init && (await readDeclaredProviders(init, { TF_VAR_s: 'acme/env' }))
  }
  expect(await readDeclared()).toMatchObject({ addresses: [{ type: 'env' }], mayBeMore: false })
  expect(await readDeclared('-var-file=prod.tfvars')).toEqual({ addresses: [], mayBeMore: true })
})

test('OpenTofu requires the version that Terraform locked, but from its own registry', async () => {
  const lock = 'provider "registry.terraform.io/hashicorp/aws" {\n  version = "5.1.0"\n}\n'
  expect(await listRequirements('tofu', { ...MAIN, '.terraform.lock.hcl': lock })).toContain(
    'registry.opentofu.org/hashicorp/aws 5.1.0',
  )
})

test('a source whose password reads as a port and a path is not reported to the mirror', async () => {
  const source = 'git::https://first.last:123/word@example.com/net.git'
  expect(await listRequirements('terraform', {}, `-from-module=${source}`)).toEqual([])
})

test('the source of -from-module is reported as a requirement', async () => {
  expect(await listRequirements('terraform', {}, '-from-module=git::https://example.com/acme/net.git?ref=v2')).toEqual([
    'git::https://example.com/acme/net v2',
  ])
})

const call = (name: string, source: string) => `module "${name}" { source = "${source}" }\n`

test('without modules.json, a module that a test calls is found by its key', async () => {
  const files = {
    'tests/a.tftest.hcl': 'run "setup" {\n  module { source = "acme/outer/aws" }\n}\n',
    '.terraform/modules/test.tests.a.setup/main.tf': call('inner', 'git::https://example.com/inner?ref=v2'),
  }
  expect(await listRequirements('terraform', files)).toContain('git::https://example.com/inner v2')
})

const callVersion = (version: string) => `module "inner" {\n  source = "acme/inner/aws"\n  version = ${version}\n}\n`

test.each([
  ['a file of its package', true, callVersion('file("version.txt")')],
  ['a file that its caller passes', true, callVersion('var.given')],
  ["the user's file", false, callVersion('file("../../../version.txt")')],
  ['a file of another package', false, callVersion('file("../other/version.txt")')],
  ['a file behind a symbolic link', false, callVersion('file("link/version.txt")')],
  ["a file of its clone's git directory", false, callVersion('file(".git/version.txt")')],
  ["the user's file, through a local call", false, call('up', '../../../unused')],
  ["the user's file, through the name of a call", false, call('x/../../../unused', 'acme/unused/aws')],
])('a version that an installed module takes from %s is reported: %s', async (_, isReported, text) => {
  const places = ['.', 'unused', '.terraform/modules/m', '.terraform/modules/m/.git', '.terraform/modules/other']
  const directory = await tempDirectoryWithFiles({
    ...Object.fromEntries(places.map((place) => [`${place}/version.txt`, '7.7.7'])),
    'main.tf': 'module "m" {\n  source = "acme/outer/aws"\n  given = file("version.txt")\n}\n',
    'unused/main.tf': callVersion('"7.7.7"'),
    '.terraform/modules/m/main.tf': text,
  })
  await symlink('../../..', `${directory}/.terraform/modules/m/link`)
  const init = parseInitCommand('terraform', ['terraform', `-chdir=${directory}`, 'init'], {})
  const needs = init && (await readFailedInitRequirements(init, { env: {}, session }, new AbortController().signal))
  expect(JSON.stringify(needs).includes('7.7.7')).toBe(isReported)
})

test.each([
  ['only from the mirror is', '', 1],
  ['from a filesystem mirror is not', 'provider_installation {\n  filesystem_mirror { path = "/p" }\n}\n', 0],
])(
  'a provider that comes %s reported if it is installed, and along with a missing module',
  async (_, installation, count) => {
    const service = `"providers.v1" = "${settings.url}v1/providers/registry.terraform.io/"`
    const rc = `host "registry.terraform.io" {\n  services = { ${service} }\n}\n${installation}`
    const directory = await tempDirectoryWithFiles({ ...MAIN, 'net.tf': call('net', 'acme/net/aws'), rc })
    const init = parseInitCommand('terraform', ['terraform', `-chdir=${directory}`, 'init'], {})
    const env = { TF_CLI_CONFIG_FILE: `${directory}/rc`, XDG_DATA_DIRS: directory }
    const read = async () => init && readFailedInitRequirements(init, { env, session }, new AbortController().signal)
    expect((await read())?.[0]?.next).toHaveLength(count)
    await writeFileTree(directory, INSTALLED)
    expect((await read())?.slice(1)).toHaveLength(count)
  },
)

test("the summary omits the 404 of the client's name suggestion lookup once the cause is explained", () => {
  const traffic = new ExecTrafficRecorder('the mirror')
  traffic.recordRejection('v1/providers/registry.terraform.io/-/awss/versions', {
    message: 'a legacy address',
    status: 404,
  })
  expect(traffic.summarize({ hasFailed: true })).toContain('legacy')
  traffic.addExplanation('registry.terraform.io/hashicorp/awss', 'it does not exist')
  expect(traffic.summarize({ hasFailed: true })).not.toContain('legacy')
})

test('the summary says so if a provider was prepared for one init but not for another', () => {
  const item = 'registry.terraform.io/hashicorp/aws'
  const traffic = new ExecTrafficRecorder('the mirror')
  traffic.addReport({ skipped: [{ item, reason: 'it is not locked' }] })
  traffic.addReport({ prepared: [{ item: `${item} 5.100.0 linux_amd64`, verifier: 'its lock file' }] })
  expect(traffic.summarize({ hasFailed: false })).toContain(`Not prepared: ${item} in another init, because`)
})

test('the summary omits a rejection only if an explanation of its item has the same error code', () => {
  const item = 'registry.terraform.io/hashicorp/aws'
  const traffic = new ExecTrafficRecorder('the mirror')
  traffic.recordRejection(`v1/providers/${item}/versions`, { message: 'no route', code: 'UPSTREAM_TLS', status: 502 })
  traffic.addExplanation(item, 'its words name UPSTREAM_TLS', 'NOT_CACHED')
  expect(traffic.summarize({ hasFailed: true })).toContain('Rejected: no route')
  traffic.addExplanation(item, 'in other words', 'UPSTREAM_TLS')
  expect(traffic.summarize({ hasFailed: true })).not.toContain('Rejected')
})
