import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { scanDirectoryForWarm } from '../../../src/operator/warm/configuration-directory.ts'
import { scanRootModulesToWarm } from '../../../src/server/operations/warm/configuration-tree.ts'
import { DEFAULT_REGISTRIES } from '../../../src/terraform/protocol/default-registry.ts'
import { buildWarmJobRequest } from '../../server/operations/warm/warm-fixture.ts'
import { createTempDirectory } from '../../server/store/temp-directory.ts'
import {
  expandInterpolationMarkers,
  formatScanProblems,
  type HclFilesByPath,
  listRemoteModuleCalls,
} from '../../terraform/hcl/scan-fixture.ts'

let tempDir: Awaited<ReturnType<typeof createTempDirectory>>

beforeEach(async () => {
  tempDir = await createTempDirectory()
})
afterEach(() => tempDir[Symbol.asyncDispose]())

const moduleBlock = (source: string, name = 'm') => `module "${name}" {\n  source = "${source}"\n}\n`
const usageError = (reason: string) =>
  expect.objectContaining({ exitCode: 2, message: expect.stringContaining(reason) })

/** A text that begins with `-> ` becomes a symbolic link. */
async function write(files: HclFilesByPath): Promise<void> {
  for (const [name, text] of Object.entries(expandInterpolationMarkers(files))) {
    const path = join(tempDir.path, name)
    await mkdir(dirname(path), { recursive: true })
    await (text.startsWith('-> ') ? symlink(text.slice(3), path) : writeFile(path, text))
  }
}

/** What is sent, and what the mirror finds in it. */
async function read(path = '', options: Partial<Parameters<typeof scanDirectoryForWarm>[1]> = {}) {
  const sent = await scanDirectoryForWarm(join(tempDir.path, path), {
    recursive: true,
    exclude: [],
    environment: {},
    ...options,
  })
  const known = { locked: [], defaultOrigin: DEFAULT_REGISTRIES.terraform }
  const { trees } = await scanRootModulesToWarm(
    buildWarmJobRequest({ ...sent, client: 'terraform' }),
    known,
    new AbortController().signal,
  )
  return {
    ...sent,
    roots: sent.configurationRoots ?? [''],
    calls: trees.flatMap(({ reading }) => listRemoteModuleCalls(reading.requirements)),
    problems: trees.flatMap(({ reading }) => formatScanProblems(reading.requirements)),
    skipped: sent.checkout?.notCovered?.map(({ file }) => file).sort() ?? [],
  }
}

test('warm sends the files of local symbol libraries, and leaves it to the mirror to report a missing one', async () => {
  const symbols = (source: string) => moduleBlock(source).replace('module', 'symbols')
  await write({
    'app/main.tf': symbols('../lib'),
    'app/other.tf': symbols('../gone').replace('"m"', '"n"'),
    'lib/a.sym.hcl': symbols('a/b/library'),
    'lib/main.tf': moduleBlock('a/b/module'),
  })
  const { roots, calls, skipped } = await read()
  expect(roots).toEqual(['app', 'lib'])
  expect(calls).toEqual(['a/b/library', 'a/b/module'])
  expect(skipped).toEqual([])
})

test.each(['', 'live', 'live/app'])(
  'from the directory %j, a unit can use a source without configuration, unless it is missing or empty',
  async (directory) => {
    const readWithSource = async (source: string) => {
      await write({ 'live/app/terragrunt.hcl': `terraform {\n  source = "${source}"\n}\n` })
      return await read(directory)
    }
    await write({
      'live/app/main.tf': moduleBlock('a/b/own'),
      'live/app/shared.tf': moduleBlock('./shared/net', 'net'),
      'shared/net/main.tf': moduleBlock('a/b/shared'),
    })
    expect(await readWithSource('../../')).toMatchObject({ calls: ['a/b/own', 'a/b/shared'], problems: [] })
    await write({ 'live/app/shared.tf': '', 'assets/policies/read.json': '{}' })
    expect(await readWithSource('../../assets')).toMatchObject({
      calls: expect.arrayContaining(['a/b/own']),
      problems: [],
    })
    await mkdir(join(tempDir.path, 'submodule'))
    for (const source of ['../../submodule', '../../misspelled'])
      expect((await readWithSource(source)).problems).toEqual([expect.stringContaining(`${source} does not exist`)])
  },
)

test('a source below .terraform/modules is reported as one that only init can follow', async () => {
  await write({
    'main.tf': moduleBlock('./.terraform/modules/lib/vm') + moduleBlock('./net', 'net'),
    'net/main.tf': moduleBlock('../.terraform/modules/lib/subnet'),
  })
  expect((await read()).problems).toEqual(Array(2).fill(expect.stringContaining('only init creates')))
})

test('warm sends the files of mise that the nearest .miserc.toml selects, as install reads them', async () => {
  const pin = '[tools]\nterraform = "1.9.0"\n'
  await write({
    '.miserc.toml': 'env = ["ci"]\n',
    'b/.miserc.toml': 'env = ["dev"]\n',
    ...Object.fromEntries(['a/main.tf', 'b/main.tf'].map((name) => [name, '# empty'])),
    ...Object.fromEntries(['a/mise.ci', 'b/mise.ci', 'mise.dev', 'mise.prod'].map((name) => [`${name}.toml`, pin])),
  })
  const sent = Object.keys((await read()).configuration ?? {})
  expect(sent.filter((name) => name.endsWith('.toml'))).toEqual(['a/mise.ci.toml', 'mise.dev.toml'])
})

describe("warm's search for root modules", () => {
  const files = {
    'main.tf': `${moduleBlock('./modules/net')}# source = "./commented"\n`,
    'commented/main.tf': '',
    'examples/a/main.tf': moduleBlock('../..') + moduleBlock('../../locked', 'n') + moduleBlock('../../stateful', 'o'),
    'locked/main.tf': '',
    'locked/.terraform.lock.hcl': '',
    'stateful/main.tf': 'terraform {\n  backend "s3" {}\n}\n',
    'modules/net/main.tf': '',
    '.github/setup/main.tofu': '',
    '.terraform/modules/x/main.tf': '',
    'circle/a/main.tf': moduleBlock('../b'),
    'circle/b/main.tf': moduleBlock('../a'),
  }

  test('finds directories that no module calls, and called ones that have a lock file or a backend', async () => {
    await write(files)
    const { roots, checkout } = await read()
    expect(roots).toEqual([
      '',
      '.github/setup',
      'circle/a',
      'circle/b',
      'commented',
      'examples/a',
      'locked',
      'stateful',
    ])
    expect(checkout?.optional?.toSorted()).toEqual(roots.slice(1))
  })

  test('honors --no-recursive and --exclude, but still reads the modules that the roots call', async () => {
    await write(files)
    expect(await read('', { recursive: false })).toMatchObject({ roots: [''], problems: [] })
    const exclude = ['a', './circle/**', 'modules/', '.github', '{locked,stateful}']
    expect(await read('', { exclude })).toMatchObject({ roots: ['', 'commented'], problems: [] })
  })

  test('treats Terragrunt units as optional only if there is also plain Terraform configuration', async () => {
    await write({
      'units/terragrunt.hcl': '',
      'units/a/terragrunt.hcl': 'include {\n  path = find_in_parent_folders()\n}\n',
    })
    expect(await read()).toMatchObject({
      roots: ['units/a'],
      checkout: expect.not.objectContaining({ optional: expect.anything() }),
    })
    await write({ 'plain/main.tf': '' })
    expect((await read()).checkout?.optional?.toSorted()).toEqual([
      'units/a',
      'units/a/terragrunt.hcl',
      'units/terragrunt.hcl',
    ])
  })

  test('reports root modules that exceed the request size limit, and sends the others', async () => {
    const large = Object.fromEntries(Array.from({ length: 31 }, (_, n) => [`large/${n}.tf`, `#${'x'.repeat(999_000)}`]))
    await write({ 'main.tf': '', 'huge.tf': '#'.repeat(1_000_001), ...large })
    expect(await read()).toMatchObject({ configuration: { 'main.tf': '' }, roots: [''], skipped: ['huge.tf', 'large'] })
    await expect(read('large')).rejects.toThrow(usageError('more than 10000 configuration files or 30 MB'))
  })

  test('rejects a path that is missing, is a file, or has no Terraform configuration', async () => {
    await expect(read('no')).rejects.toThrow(usageError('does not exist'))
    await write({ file: '' })
    await expect(read('file')).rejects.toThrow(usageError('is not a directory'))
    await expect(read()).rejects.toThrow(usageError('has no Terraform configuration'))
  })
})

test('warm sends local modules outside the directory, even if their source is an expression', async () => {
  await write({
    'envs/prod/main.tf': `locals {\n  base = "../../modules"\n}\n${moduleBlock('#{local.base}/far')}`,
    'envs/prod/terraform.tfstate': 'secret',
    'modules/far/main.tf': moduleBlock('a/b/c'),
    'modules/other/main.tf': '',
  })
  const { configuration, calls, checkout } = await read('envs/prod')
  expect([Object.keys(configuration), calls, checkout]).toEqual([
    ['main.tf', '../../modules/far/main.tf'],
    ['a/b/c'],
    { location: expect.anything() },
  ])
})

test('warm sends only the tfvars values that module sources need', async () => {
  await write({
    'main.tf': moduleBlock('#{var.net.source}') + moduleBlock('#{var.other}', 'n'),
    'terraform.tfvars': 'password = "hush"\nnet = { source = "old" }\n',
    'z.auto.tfvars.json':
      '{"net": {"source": "a/$#{b}/c", "key": "hush", "users": [{"key": "hush"}]}, "token": "hush"}',
  })
  const { configuration, calls } = await read('', { environment: { TF_VAR_other: 'd/e/f' } })
  expect(calls).toEqual(Object.values(expandInterpolationMarkers({ first: 'a/#{b}/c', second: 'd/e/f' })))
  expect(JSON.stringify(configuration)).not.toContain('hush')
})

test('warm reports a -var-file that affects a module source, unless --env supplies the value', async () => {
  await write({
    'main.tf': `variable "v" {\n  default = "a"\n}\n${moduleBlock('a/b/#{var.v}')}`,
    'prod.tfvars': 'password = "planted"\nv = "b"',
    'env/test.tfvars.json': '{"v": "c"}',
    'other.tfvars': 'password = "planted"',
    'root/main.tf': '',
    'root/prod.tfvars': 'v = "d"',
  })
  const found = await read()
  expect(found.skipped).toEqual(['env/test.tfvars.json', 'prod.tfvars'])
  expect(JSON.stringify(found)).not.toContain('planted')
  for (const environment of [{ TF_VAR_v: 'b' }, { TF_CLI_ARGS: '-var v=b' }])
    expect(await read('', { environment })).toMatchObject({ skipped: [], calls: ['a/b/b'] })
})

test("warm reads the tfvars files of a Terragrunt unit's source module", async () => {
  await write({
    '.git/config': '',
    'live/terragrunt.hcl': 'terraform {\n  source = "../net"\n}\n',
    'net/main.tf': `variable "from" {\n  default = "wrong/default/aws"\n}\n${moduleBlock('#{var.from}')}`,
    'net/terraform.tfvars': 'from = "a/b/c"\npassword = "hush"\n',
  })
  const { configuration, calls, problems } = await read('live')
  expect([calls, problems]).toEqual([['a/b/c'], []])
  expect(JSON.stringify(configuration)).not.toContain('hush')
})

test("warm sends only those values from Terragrunt's variable files that affect what is installed", async () => {
  await write({
    '.git/config': '',
    'stage.tfvars.json': '{"stage": "test", "token": "hush"}',
    'pins.tfvars': 'from = "a/b/c"\npassword = "hush"\n',
    'secrets.yaml': 'token: hush',
    'live/main.tf': `variable "from" {}\n${moduleBlock('#{var.from}')}`,
    'live/terragrunt.hcl': `locals {
      settings = jsondecode(read_tfvars_file("../stage.tfvars.json"))
      secrets  = yamldecode(file("../secrets.yaml"))
    }
    terraform {
      extra_arguments "pins" {
        commands           = ["init"]
        required_var_files = ["#{get_repo_root()}/pins.tfvars"]
      }
    }
    generate "more" {
      path     = "more.tf"
      contents = <<-E
        module "n" {
          source = "a/b/#{local.settings.stage}"
          token  = "#{local.settings.token}#{local.secrets.token}"
        }
        provider "aws" {
          %{ if local.secrets.token != "" }
          token = "#{local.secrets.token}"
          %{ endif }
        }
      E
    }`,
  })
  const { configuration, calls, problems } = await read('live')
  expect([calls, problems]).toEqual([['a/b/c', 'a/b/test'], []])
  expect(JSON.stringify(configuration)).not.toContain('hush')
})

test("a Terragrunt unit's local submodule is sent, but is not treated as a root module", async () => {
  await write({
    'terragrunt.hcl': 'terraform {\n  source = "github.com/a/b"\n}\n',
    'more.tf': moduleBlock('./extra'),
    'extra/main.tf': moduleBlock('a/b/c'),
  })
  expect(await read()).toMatchObject({ roots: [''], problems: [] })
  expect((await read('', { recursive: false })).configuration).toHaveProperty(['extra/main.tf'])
})

test.runIf(process.platform === 'linux')('warm reports a .tf file whose name is not valid UTF-8', async () => {
  await write({ 'main.tf': moduleBlock('a/b/c') })
  await writeFile(
    Buffer.concat([Buffer.from(`${tempDir.path}/`), Buffer.from('é.tf', 'latin1')]),
    moduleBlock('d/e/f', 'n'),
  )
  expect((await read()).skipped).toEqual(['\uFFFD.tf'])
})

test('outside a git work tree, warm sends .hcl files only from the enclosing Terragrunt project', async () => {
  await write({
    'vault/agent.hcl': 'token = "hush"\n',
    'project/root.hcl': '',
    'project/common/net.hcl': 'terraform {\n  source = "tfr:///a/b/c?version=1.0.0"\n}\n',
    'project/live/terragrunt.hcl': 'include "net" {\n  path = "../common/net.hcl"\n}\n',
    'project/live/other/main.tf': moduleBlock('#{file("../../../vault/agent.hcl")}'),
  })
  const { configuration, skipped } = await read('project/live')
  expect(configuration['../common/net.hcl']).toContain('tfr:')
  expect(skipped).toEqual(['../../vault/agent.hcl'])
  expect(JSON.stringify(configuration)).not.toContain('hush')
})

describe('symbolic links', () => {
  const files = {
    'repo/live/file.tf': '-> ../common/file.in',
    'repo/live/main.tf': moduleBlock('./module', 'n'),
    'repo/live/module': '-> ../modules/net',
    'repo/live/region': '-> ../regions/north',
    'repo/live/loop': '-> ..',
    'repo/common/file.in': moduleBlock('linked/file/aws'),
    'repo/modules/net/main.tf': moduleBlock('../base'),
    'repo/modules/base/main.tf': moduleBlock('beside/target/aws'),
    'repo/regions/north/main.tf': moduleBlock('linked/root/aws'),
  }

  test("warm follows symlinks inside the git work tree, and resolves calls from the link's target", async () => {
    await write({ ...files, 'repo/.git/config': '' })
    const { calls, skipped } = await read('repo/live')
    expect([calls.sort(), skipped]).toEqual([['beside/target/aws', 'linked/file/aws', 'linked/root/aws'], []])
  })

  test('warm reports and skips broken links, links into .git, and files outside the work tree', async () => {
    await write({
      'repo/.git/config': 'hush',
      'outside/secret': 'hush',
      'repo/a.tf': '-> ../outside/secret',
      'repo/b.tf': '-> .git/config',
      'repo/c.tf': '-> nowhere',
      'repo/d': '-> ../outside',
      'repo/main.tf': moduleBlock('#{file("../outside/secret")}') + moduleBlock('#{file("d/secret")}', 'n'),
    })
    const { configuration, skipped } = await read('repo')
    expect(skipped).toEqual(['../outside/secret', 'a.tf', 'b.tf', 'c.tf', 'd', 'd/secret'])
    expect(JSON.stringify(configuration)).not.toContain('hush')
  })
})

test('warm sends only those files above a Terragrunt unit that affect what it installs', async () => {
  await write({
    '.git/config': '',
    'versions.yaml': 'net: v1',
    'secrets.yaml': 'token: hush',
    'pins.hcl': 'locals {\n  aws = "5.1.0"\n}\n',
    'root.hcl': `locals {
      versions = yamldecode(file(find_in_parent_folders("versions.yaml")))
      secrets  = yamldecode(file(find_in_parent_folders("secrets.yaml")))
    }
    generate = {
      versions = {
        path     = "versions.tf"
        contents = <<-E
          provider "aws" {
            version = "#{read_terragrunt_config(find_in_parent_folders("pins.hcl")).locals.aws}"
            token   = "#{local.secrets.token}"
          }
        E
      }
    }
    terraform {
      source = "github.com/a/b//#{get_path_from_repo_root()}?ref=#{local.versions.net}"
    }`,
    'live/net/terragrunt.hcl': 'include "root" {\n  path = find_in_parent_folders("root.hcl")\n}\n',
  })
  const { configuration, calls } = await read('live/net')
  expect(calls).toEqual(['github.com/a/b//live/net?ref=v1'])
  expect(configuration['../../pins.hcl']).toContain('5.1.0')
  expect(JSON.stringify(configuration)).not.toContain('hush')
})

describe('the variables of a Terragrunt unit', () => {
  const common = {
    'net/main.tf': `variable "v" {\n  default = "default"\n}\n${moduleBlock('a/b/#{var.v}')}`,
  }
  const unit = (setting: string, rest = '') => ({
    'live/terragrunt.hcl': `terraform {\n  source = "../net"\n  ${setting}\n}\n${rest}\n`,
  })

  test.each<[string, HclFilesByPath, string[]]>([
    ['x.auto.tfvars', { 'live/x.auto.tfvars': 'v = "file"' }, ['a/b/default']],
    ['terraform.tfvars', { 'net/terraform.tfvars': 'v = "file"' }, ['a/b/default']],
    ['terraform.tfvars', { 'live/x.auto.tfvars': 'v = "file"' }, ['a/b/file']],
    ['x.*', { 'live/x.auto.tfvars': 'v = "file"', 'live/terraform.tfvars': '' }, []],
  ])('warm honors exclude_from_copy = %j for the variable files %j', async (pattern, files, calls) => {
    await write({ ...common, ...unit(`exclude_from_copy = ["${pattern}"]`), ...files })
    const problems = calls.length > 0 ? [] : [expect.stringContaining('exclude_from_copy')]
    expect(await read()).toMatchObject({ calls, problems })
  })

  test.each([
    ['read_tfvars_file', unit('', 'inputs = jsondecode(read_tfvars_file("prod.tfvars"))'), 'a/b/file', []],
    [
      'plan',
      unit('extra_arguments "a" {\ncommands = ["plan"]\nrequired_var_files = ["prod.tfvars"]\n}'),
      'a/b/default',
      [],
    ],
    ['nothing', unit(''), 'a/b/default', ['live/prod.tfvars']],
  ])('warm reports a tfvars file used by %s only if its purpose is unknown', async (_, files, source, skipped) => {
    await write({ ...common, ...files, 'live/prod.tfvars': 'v = "file"' })
    expect(await read()).toMatchObject({ calls: [source], problems: [], skipped })
  })

  test('an unresolvable -var can be overridden by -var in --env, but not by TF_VAR', async () => {
    await write({
      ...common,
      ...unit('extra_arguments "a" {\ncommands = ["init"]\narguments = ["-var", "v=#{run_cmd("x")}"]\n}'),
    })
    expect(await read('', { environment: { TF_VAR_v: 'weak' } })).toMatchObject({
      calls: [],
      problems: [expect.any(String)],
    })
    expect(await read('', { environment: { TF_CLI_ARGS: '-var v=b' } })).toMatchObject({
      calls: ['a/b/b'],
      problems: [],
    })
  })

  test('warm honors TG_FEATURE, and reports TG_SOURCE as a problem', async () => {
    const feature = 'feature "on" {\n  default = false\n}\ninputs = { v = feature.on.value == true ? "on" : "off" }'
    await write({ ...common, ...unit('', feature) })
    expect(await read('', { environment: { TG_FEATURE: 'other=1,on=true', TG_SOURCE: '../other' } })).toMatchObject({
      calls: ['a/b/on'],
      problems: [expect.stringContaining('TG_SOURCE')],
    })
  })
})
