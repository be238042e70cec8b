import { describe, expect, it } from 'vitest'
import { createRequirementScan, type InitRequirements } from '../../../src/terraform/hcl/requirement-scan.ts'
import { DEFAULT_REGISTRIES } from '../../../src/terraform/protocol/default-registry.ts'
import {
  createTestSourceTree,
  formatScanProblems,
  type HclFilesByPath,
  listInitRuns,
  listRemoteModuleCalls,
  scanRequirements,
} from './scan-fixture.ts'

const block = (head: string, ...lines: string[]) => `${head} {\n${lines.join('\n')}\n}\n`
const unit = (source: string) => block('terraform', `source = "${source}"`)
const providersOf = ({ providers }: InitRequirements) =>
  providers.map(({ source, constraint = '' }) => `${source.namespace}/${source.type} ${constraint}`.trim())

/** The requirements of the first remote call, if its package has these files. */
async function follow(needs: InitRequirements, files: HclFilesByPath, path = ''): Promise<InitRequirements> {
  const [call] = listInitRuns(needs).flatMap(({ calls }) => calls)
  const scan = createRequirementScan({ client: 'terraform', defaultOrigin: DEFAULT_REGISTRIES.terraform })
  await call?.follow({ tree: createTestSourceTree(files), path }, scan)
  return scan.requirements
}

describe('Terraform test files', () => {
  const run = (source: string) => block('run "r"', block('module', `source = "${source}"`))
  const files = {
    'main.tf': block('module "sub"', 'source = "./sub"'),
    'sub/main.tf': '',
    'sub/a.tftest.hcl': run('not/installed/aws'),
    'a.tftest.hcl': run('for/terraform/aws'),
    'a.tofutest.hcl': `${run('for/tofu/aws')}provider "tls" {}\n`,
    'tests/b.tftest.json': '{"run": {"r": {"module": {"source": "./tests/setup"}}}}',
    'tests/setup/main.tf': 'provider "random" {}',
  }

  it('test files in the root and in tests/ add optional requirements, with paths relative to the root', async () => {
    const needs = await scanRequirements(files)
    expect([listRemoteModuleCalls(needs), providersOf(needs)]).toEqual([['for/terraform/aws'], ['hashicorp/random']])
    expect([...needs.calls, ...needs.providers].every(({ optional }) => optional)).toBe(true)
  })

  it('OpenTofu prefers .tofutest.hcl to .tftest.hcl, and installs the providers that it configures', async () => {
    const needs = await scanRequirements(files, '', 'tofu')
    expect([listRemoteModuleCalls(needs), providersOf(needs)]).toEqual([
      ['for/tofu/aws'],
      ['hashicorp/tls', 'hashicorp/random'],
    ])
  })

  const variable = (version: string) => block('variable "v"', `default = "${version}"`)
  const values = (version: string) => block('variables', `v = "${version}"`)
  const given = { 'terraform.tfvars': 'v = "2.0.0"' }
  const runSetup = (...lines: string[]) => block('run "r"', ...lines, block('module', 'source = "./setup"'))

  it.each<[string, HclFilesByPath, string, string]>([
    ['a value of the root', given, '2.0.0', '1.0.0'],
    ['a value that the root does not declare', { ...given, 'main.tf': '' }, '1.0.0', '1.0.0'],
    ['the default of the root', {}, '1.0.0', '1.0.0'],
    ['the variables of the file', { 'a.tftest.hcl': values('3.0.0') + runSetup() }, '1.0.0', '1.0.0'],
    ['the variables of the run', { 'a.tftest.hcl': runSetup(values('4.0.0')) }, '1.0.0', '4.0.0'],
    ['values of the root and the run', { ...given, 'a.tftest.hcl': runSetup(values('4.0.0')) }, '2.0.0', '4.0.0'],
  ])("a test's module gets what each client gives it, with %s", async (_, more, forTerraform, forTofu) => {
    const setup = variable('1.0.0') + block('module "m"', 'source = "a/b/c"', 'version = var.v')
    const all = { 'main.tf': variable('9.0.0'), 'a.tftest.hcl': runSetup(), 'setup/main.tf': setup, ...more }
    expect(listRemoteModuleCalls(await scanRequirements(all))).toEqual([`a/b/c ${forTerraform}`])
    expect(listRemoteModuleCalls(await scanRequirements(all, '', 'tofu'))).toEqual([`a/b/c ${forTofu}`])
  })

  it.each(['"newest"', 'var.version'])('the provider version %s in a test is an optional problem', async (version) => {
    const needs = await scanRequirements(
      { 'a.tftest.hcl': block('provider "a"', `version = ${version}`), 'main.tf': '' },
      '',
      'tofu',
    )
    expect(needs.problems).toMatchObject([{ file: 'a.tftest.hcl', kind: 'invalid', optional: true }])
  })
})

it('the scan of a Terraform Stack finds its providers, components and embedded stacks', async () => {
  const needs = await scanRequirements({
    'a.tfcomponent.hcl': [
      block('required_providers', 'aws = { source = "hashicorp/aws", version = "~> 5.0" }'),
      block('provider "aws" "main"'),
      block('component "a"', 'source = "./a"'),
      block('removed', 'source = "acme/old/aws"', 'version = "1.0.0"'),
      block('stack "b"', 'source = "./b"'),
    ].join(''),
    'a/main.tf': block('module "m"', 'source = "acme/a/aws"'),
    'b/b.tfstack.hcl': block('component "b"', 'source = "acme/b/aws"'),
  })
  expect([listRemoteModuleCalls(needs), providersOf(needs), needs.problems]).toEqual([
    ['acme/a/aws', 'acme/old/aws 1.0.0', 'acme/b/aws'],
    ['hashicorp/aws ~> 5.0'],
    [],
  ])
})

describe('a Terragrunt unit', () => {
  const include = block('include "root"', 'path = find_in_parent_folders("root.hcl")', 'expose = true')
  const read = (text: string, files: HclFilesByPath = {}) =>
    scanRequirements({ 'live/net/terragrunt.hcl': text, ...files }, 'live/net')

  it.each([
    ['tfr:///acme/net/aws?version=1.0.0', 'default.example.test/acme/net/aws 1.0.0'],
    [
      'tfr://other.example.test/acme/net/aws//modules/a?version=1.0.0',
      'other.example.test/acme/net/aws//modules/a 1.0.0',
    ],
    ['tfr:///acme/net/aws//.?version=1.0.0', 'default.example.test/acme/net/aws 1.0.0'],
    ['git@github.com:acme/net.git//a?ref=v1', 'git@github.com:acme/net.git//a?ref=v1'],
    ['gitlab.com/acme/net/aws', 'git::gitlab.com/acme/net/aws'],
    [
      'github.com/acme/net//#{basename(get_terragrunt_dir())}?ref=#{get_env("REF", "v2")}',
      'github.com/acme/net//net?ref=v2',
    ],
    ['../../modules//net', 'acme/local/aws'],
    ['#{get_repo_root()}/modules/net', 'acme/local/aws'],
    ['#{get_path_to_repo_root()}//modules/net/', 'acme/local/aws'],
  ])('a Terragrunt unit with the source %s requires the module %s', async (source, call) => {
    const needs = await read(unit(source), { 'modules/net/main.tf': block('module "m"', 'source = "acme/local/aws"') })
    const bypasses = source.startsWith('tfr://other') ? [{ directHost: 'other.example.test' }] : []
    expect([listRemoteModuleCalls(needs), needs.problems]).toMatchObject([[call], bypasses])
  })

  it("a unit's source can use the locals of included files and of read_terragrunt_config()", async () => {
    const root = block(
      'locals',
      'env = read_terragrunt_config(find_in_parent_folders("env.hcl")).locals',
      'id = run_cmd("x")',
    )
    const needs = await read(
      include + unit('github.com/a/b//#{path_relative_to_include()}?ref=#{include.root.locals.env.ref}'),
      {
        'root.hcl': root,
        'live/env.hcl': block('locals', 'ref = "v3"'),
      },
    )
    expect([listRemoteModuleCalls(needs), needs.problems]).toEqual([['github.com/a/b//live/net?ref=v3'], []])
  })

  it('a unit inherits the source of an included file, unless it has its own', async () => {
    const files = { 'root.hcl': unit('github.com/a/root//#{path_relative_to_include()}') }
    expect(listRemoteModuleCalls(await read(include, files))).toEqual(['github.com/a/root//live/net'])
    expect(listRemoteModuleCalls(await read(include + unit('github.com/a/own'), files))).toEqual(['github.com/a/own'])
  })

  it('a unit adds its inputs, its own files and its generated files to the module', async () => {
    const contents = [
      block('terraform', block('required_providers', 'aws = { version = "#{local.aws}" }')),
      block('provider "dns"', 'token = "#{run_cmd("x")}"', '#{run_cmd("y")}'),
      '%{ if get_env("X", "") == "" }provider "tls" {}%{ endif }',
    ].join('')
    const needs = await read(`${include + unit('github.com/a/b')}inputs = { v = "2.0.0" }\n`, {
      'root.hcl':
        block('locals', 'aws = "5.1.0"') +
        block('generate "p"', 'path = "p_override.tf"', `contents = <<E\n${contents}\nE`),
      'live/net/extra.tf': 'provider "random" {}',
    })
    const inside = await follow(needs, {
      'main.tf': block('terraform', block('required_providers', 'aws = ">= 4"', 'dns = { source = "acme/dns" }')),
      'calls.tf': block('module "m"', 'source = "a/b/c"', 'version = var.v'),
    })
    expect([providersOf(inside).sort(), listRemoteModuleCalls(inside), inside.problems]).toEqual([
      ['acme/dns', 'hashicorp/aws 5.1.0', 'hashicorp/random', 'hashicorp/tls'],
      ['a/b/c 2.0.0'],
      [],
    ])
  })

  it.each([
    [unit('#{run_cmd("touch", "x")}'), ':2: the source of the unit live/net cannot be evaluated: it calls run_cmd()'],
    [unit('#{get_env("PATH")}'), 'it needs the environment variable PATH'],
    [include, ':1: the include block cannot be evaluated'],
    [unit('../gone'), ':2: the called directory ../gone does not exist'],
  ])('a Terragrunt source or include that cannot be followed is reported: %j', async (text, problem) => {
    expect(formatScanProblems(await read(text))).toEqual([expect.stringContaining(problem)])
  })
})

describe('a Terragrunt stack', () => {
  const stack = (type: string, source: string, version: string) =>
    block(`${type} "a"`, `source = "${source}"`, 'path = "a"', `values = { version = ${version}, id = run_cmd("x") }`)
  const catalogUnit =
    block('include "root"', 'path = find_in_parent_folders("root.hcl")', 'expose = true') +
    unit('#{include.root.locals.base}?ref=#{values.version}')
  const root = { 'root.hcl': block('locals', 'base = "github.com/a/b"') }

  it("a remote unit gets the stack's values, and can include files above the stack", async () => {
    const needs = await scanRequirements(
      { ...root, 'live/terragrunt.stack.hcl': stack('unit', 'github.com/a/c//u', '"v1"') },
      'live',
    )
    expect(listRemoteModuleCalls(needs)).toEqual(['github.com/a/c//u'])
    const inside = await follow(needs, { 'u/terragrunt.hcl': catalogUnit }, 'u')
    expect([listRemoteModuleCalls(inside), inside.problems]).toEqual([['github.com/a/b?ref=v1'], []])
  })

  it('each unit of a stack has separate requirements, including those of its autoinclude block', async () => {
    const pinned = (name: string, version: string) =>
      block(
        `unit "${name}"`,
        `source = "../u"\npath = "${name}"`,
        block(
          'autoinclude',
          block('generate "v"', 'path = "v.tf"', `contents = "provider aws { version = \\"${version}\\" }"`),
        ),
      )
    const needs = await scanRequirements(
      { 'live/terragrunt.stack.hcl': pinned('a', '4.0.0') + pinned('b', '5.0.0'), 'u/terragrunt.hcl': '' },
      'live',
    )
    expect(listInitRuns(needs).map(providersOf)).toEqual([[], ['hashicorp/aws 4.0.0'], ['hashicorp/aws 5.0.0']])
  })

  it.each<[string, Record<string, string>, string]>([
    [
      'a unit',
      { 'u/terragrunt.autoinclude.hcl': block('locals', 'v = "v2"') + unit('github.com/a/b?ref=#{local.v}') },
      'u',
    ],
    [
      'a unit, with the files that it includes',
      {
        'u/terragrunt.autoinclude.hcl': block('include "x"', 'path = "../x.hcl"'),
        'x.hcl': unit('github.com/a/b?ref=v2'),
      },
      'u',
    ],
    ['a unit of a stack', { 'u/terragrunt.autoinclude.hcl': unit('github.com/a/b?ref=v2') }, 'live'],
    ['a stack', { 'live/terragrunt.autoinclude.stack.hcl': stack('unit', 'github.com/a/b?ref=v2', '1') }, 'live'],
    [
      'a unit, unless its stack generates that file',
      {
        'u/terragrunt.autoinclude.hcl': block('generate "v"', 'path = "v.tf"', 'contents = run_cmd("x")'),
        'live/terragrunt.stack.hcl': block(
          'unit "a"',
          'source = "../u"\npath = "a"',
          block('autoinclude', unit('github.com/a/b?ref=v2')),
        ),
      },
      'live',
    ],
  ])('a hand-written autoinclude file overrides %s', async (_, files, directory) => {
    const own = {
      'u/terragrunt.hcl': unit('github.com/a/b?ref=v1'),
      'live/terragrunt.stack.hcl': stack('unit', '../u', '1'),
    }
    const needs = await scanRequirements({ ...own, ...files }, directory)
    expect(listInitRuns(needs).flatMap(({ calls }) => calls.map(({ source }) => source))).toEqual([
      'github.com/a/b?ref=v2',
    ])
    expect(formatScanProblems(await follow(needs, { 'main.tf': '' }))).toEqual([])
  })

  it('Terragrunt stacks may be nested at most 10 deep', async () => {
    const files = {
      ...root,
      'live/terragrunt.stack.hcl': stack('stack', '../stacks/s', '"v2"'),
      'stacks/s/terragrunt.stack.hcl': stack('unit', '#{get_repo_root()}/units/u', 'values.version'),
      'units/u/terragrunt.hcl': catalogUnit,
      'loop/terragrunt.stack.hcl': stack('stack', '#{get_repo_root()}/loop', '1'),
    }
    expect(listRemoteModuleCalls(await scanRequirements(files, 'live'))).toEqual(['github.com/a/b?ref=v2'])
    expect(formatScanProblems(await scanRequirements(files, 'loop'))).toEqual([
      expect.stringContaining('more than 10 stacks deep'),
    ])
  })
})
