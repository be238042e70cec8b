import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { describe, expect, it } from 'vitest'
import type { InitRequirements } from '../../../src/terraform/hcl/requirement-scan.ts'
import { formatProviderAddress } from '../../../src/terraform/protocol/provider-address.ts'
import { findPrograms } from '../../clients.ts'
import { createWorkspace, terraformAvailable } from '../../fixtures/terraform-cli.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { type HclFilesByPath, listRemoteModuleCalls, scanRequirements } from './scan-fixture.ts'

/** `{ 'registry.terraform.io/hashicorp/aws': '~> 5.0' }`, with an empty string if there is no constraint. */
function constraintsOf({ providers }: InitRequirements): Record<string, string> {
  return Object.fromEntries(
    providers.map(({ source, constraint }) => [formatProviderAddress(source), constraint ?? '']),
  )
}

const required = (entries: string) => `terraform {\n  required_providers {\n${entries}\n  }\n}\n`
const HASHICORP = 'registry.terraform.io/hashicorp'

describe('provider requirements', () => {
  it('required_providers entries are read as strings or objects, with every form of source', async () => {
    const result = await scanRequirements({
      'main.tf': required(`    aws = "~> 5.0"
    google = {
      source  = "hashicorp/google"
      version = ">= 4.0, < 6.0"
    }
    corp = { source = "Registry.Acme.example:8443/Team/Corp", version = "1.2.3" }
    bare = { "source" : "random" }
    null = {}
    aliased = {
      source                = "acme/aliased"
      configuration_aliases = [aliased.east, aliased.west]
    }`),
    })
    expect(result.problems).toEqual([])
    expect(constraintsOf(result)).toEqual({
      [`${HASHICORP}/aws`]: '~> 5.0',
      [`${HASHICORP}/google`]: '>= 4.0, < 6.0',
      'registry.acme.example:8443/team/corp': '1.2.3',
      [`${HASHICORP}/random`]: '',
      [`${HASHICORP}/null`]: '',
      'registry.terraform.io/acme/aliased': '',
    })
    expect(result.providers.map(({ file, line }) => `${file}:${line}`).slice(0, 3)).toEqual([
      'main.tf:3',
      'main.tf:4',
      'main.tf:8',
    ])
  })

  it('version constraints for one provider are merged across blocks and files', async () => {
    const result = await scanRequirements({
      'a.tf': required('    aws = { source = "hashicorp/aws", version = ">= 5.0" }') + required('    tls = "~> 4.0"'),
      'b.tf': required(
        '    amazon = { source = "hashicorp/aws", version = "!= 5.1.0" }\n    aws = { version = "< 6.0" }',
      ),
      'c.tf':
        'provider "aws" {\n  version = ">= 5.0"\n}\nprovider "aws" {\n  alias   = "west"\n  version = "< 7.0"\n}\n',
    })
    expect(result.problems).toEqual([])
    expect(constraintsOf(result)).toEqual({
      [`${HASHICORP}/aws`]: '>= 5.0, < 6.0, != 5.1.0, < 7.0',
      [`${HASHICORP}/tls`]: '~> 4.0',
    })
  })

  it('resources, data sources, ephemeral resources, checks, imports and provider blocks imply providers', async () => {
    const result = await scanRequirements({
      'main.tf': `${required('    mine = { source = "acme/mine" }')}
resource "aws_instance" "a" {}
data "http" "b" {}
ephemeral "vault_token" "c" {}
check "up" {
  data "dns_a_record_set" "d" {}
}
import {
  to = local_file.e
  id = "x"
}
provider "google" {}
resource "mine_thing" "f" {}
resource "thing_one" "g" {
  provider = mine.west
}
resource "thing_two" "h" {
  provider = archive
}
data "thing_three" "i" {
  provider = "tls.old"
}
resource "terraform_data" "j" {}
data "terraform_remote_state" "k" {}
`,
    })
    expect(result.problems).toEqual([])
    expect(Object.keys(constraintsOf(result)).sort()).toEqual(
      ['archive', 'aws', 'dns', 'google', 'http', 'local', 'tls', 'vault']
        .map((type) => `${HASHICORP}/${type}`)
        .concat('registry.terraform.io/acme/mine')
        .sort(),
    )
  })

  it('the built-in terraform provider is not required, whatever its local name', async () => {
    const result = await scanRequirements({
      'main.tf': `${required('    tf = { source = "terraform.io/builtin/terraform" }')}provider "terraform" {}\n`,
    })
    expect(result).toMatchObject({ providers: [], problems: [] })
  })

  it('an import block implies no provider if its resource has a provider argument', async () => {
    const result = await scanRequirements({
      'main.tf': 'resource "thing_x" "y" {\n  provider = aws.west[each.key]\n}\nimport {\n  to = thing_x.y["a"]\n}\n',
    })
    expect([result.problems, Object.keys(constraintsOf(result))]).toEqual([[], [`${HASHICORP}/aws`]])
  })

  it('a provider version may be a number or a constant expression', async () => {
    const result = await scanRequirements({
      'main.tf': `${required('    aws = 5\n    tls = { version = ("~> #{4}.0") }')}`,
    })
    expect(constraintsOf(result)).toEqual({ [`${HASHICORP}/aws`]: '5', [`${HASHICORP}/tls`]: '~> 4.0' })
  })

  it("a provider source without a host uses the client's default registry", async () => {
    const files = { 'main.tofu': `${required('    aws = { source = "hashicorp/aws" }')}provider "tls" {}\n` }
    const result = await scanRequirements(files, '', 'tofu')
    expect(Object.keys(constraintsOf(result))).toEqual([
      'registry.opentofu.org/hashicorp/aws',
      'registry.opentofu.org/hashicorp/tls',
    ])
  })
})

describe('module calls', () => {
  it('module calls are reported with their source and version as written', async () => {
    const { calls, called, problems } = await scanRequirements({
      'modules/local/main.tf': '',
      'main.tf': `module "vpc" {
  source  = "terraform-aws-modules/vpc/aws"
  version = "~> 5.0"
  cidr    = var.cidr
}

module "git" {
  source = "git::https://example.com/net.git?ref=v1.2.0"
  providers = { aws = aws.west }
}
module "local" { source = "./modules/local" }
`,
    })
    expect(problems).toEqual([])
    expect(calls).toMatchObject([
      { source: 'terraform-aws-modules/vpc/aws', version: '~> 5.0', file: 'main.tf', line: 2 },
      { source: 'git::https://example.com/net.git?ref=v1.2.0', version: undefined, file: 'main.tf', line: 8 },
    ])
    expect([...called]).toEqual(['modules/local'])
  })
})

describe('override files', () => {
  it('override files apply in name order, and replace only what they set', async () => {
    const result = await scanRequirements({
      'main.tf': `${required('    aws = { source = "hashicorp/aws", version = "~> 4.0" }\n    tls = "~> 4.0"')}
module "net" {
  source  = "acme/net/aws"
  version = "1.0.0"
}
module "dns" {
  source = "./dns"
}
resource "thing_x" "x" {}
`,
      'a_override.tf': required('    aws = { source = "acme/aws", version = "~> 5.0" }'),
      'override.tf': `module "net" {\n  version = "2.0.0"\n}\nresource "thing_x" "x" {\n  provider = aws\n}\n`,
      'z_override.tf.json': '{"module": {"dns": {"source": "acme/other/aws"}}}',
    })
    expect(result.problems).toEqual([])
    expect(constraintsOf(result)).toEqual({
      'registry.terraform.io/acme/aws': '~> 5.0',
      [`${HASHICORP}/tls`]: '~> 4.0',
    })
    expect(listRemoteModuleCalls(result)).toEqual(['acme/net/aws 2.0.0', 'acme/other/aws'])
  })

  it('overriding a module block that does not exist is reported as a problem', async () => {
    const { problems } = await scanRequirements({ 'override.tf': 'module "net" {\n  source = "./net"\n}\n' })
    expect(problems).toMatchObject([{ file: 'override.tf', line: 1 }])
  })
})

describe('.tf.json', () => {
  it('.tf.json gives the same requirements as .tf, with labels as objects or lists of objects', async () => {
    const hcl = await scanRequirements({
      'main.tf': `${required('    aws = { source = "hashicorp/aws", version = "~> 5.0" }\n    tls = "4.0.0"')}
provider "google" {}
provider "google" {
  alias = "b"
}
resource "null_resource" "a" {}
resource "null_resource" "b" {
  provider = aws.west
}
data "http" "c" {}
module "net" {
  source  = "acme/net/aws"
  version = "1.0.0"
}
module "dns" {
  source = "acme/dns/aws"
}
`,
    })
    const json = await scanRequirements({
      'main.tf.json': JSON.stringify({
        '//': 'a comment',
        terraform: [
          { required_providers: { aws: { source: 'hashicorp/aws', version: '~> 5.0' } } },
          { required_providers: [{ tls: '4.0.0' }] },
        ],
        provider: { google: [{}, { alias: 'b' }] },
        resource: [{ null_resource: { a: {} } }, { null_resource: [{ b: [{ provider: 'aws.west' }] }] }],
        data: { http: { c: {} } },
        module: [
          { net: { source: 'acme/net/aws', version: '1.0.0' } },
          { dns: { source: 'acme/dns/aws', version: null } },
        ],
      }),
    })
    expect(json.problems).toEqual([])
    expect(constraintsOf(json)).toEqual(constraintsOf(hcl))
    expect(listRemoteModuleCalls(json)).toEqual(listRemoteModuleCalls(hcl))
  })

  it('the JSON parser keeps duplicate keys, parses templates and reports line numbers', async () => {
    const dollar = '$'
    const result = await scanRequirements({
      'main.tf.json': `{
  "module": { "a": {
    "source": "a-${dollar}${dollar}{x}"
  } },
  "module": { "b": {
    "source": "./${dollar}{other}"
  } },
  "module": { "c": { "source": "x\\/y\\u002fz", "version": 3 } }
}`,
    })
    expect(listRemoteModuleCalls(result)).toEqual([`a-${dollar}{x}`, 'x/y/z 3'])
    expect(result.problems).toMatchObject([{ line: 6, kind: 'unknown' }])
    const truncated = await scanRequirements({ 'main.tf.json': '{\n"module": {\n' })
    expect(truncated.problems).toMatchObject([{ file: 'main.tf.json', line: 3, reason: 'Invalid JSON' }])
    const wrong = await scanRequirements({ 'main.tf.json': '{\n"a": 1,\n "b" 2}' })
    expect(wrong.problems).toMatchObject([{ file: 'main.tf.json', line: 3, reason: 'Invalid JSON' }])
    const unquoted = await scanRequirements({ 'main.tf.json': '{\n"a": b,\n"c": 2\n}' })
    expect(unquoted.problems).toMatchObject([{ line: 2, reason: 'Invalid JSON' }])
    expect((await scanRequirements({ 'main.tf.json': '{"module":\n "x"}' })).problems).toMatchObject([{ line: 2 }])
  })
})

describe('configuration errors', () => {
  it('an invalid file is reported with its line, and the other files are still read', async () => {
    const result = await scanRequirements({
      'a.tf': 'resource "aws_instance" "x" {\n  ami = \n}\n',
      'b.tf': 'provider "tls" {}\nmodule "net" {\n  source = "a/b/c"\n}\n',
      'c.tf.json': '{',
    })
    expect(result.problems.map(({ file, line }) => `${file}:${line}`)).toEqual(['a.tf:2', 'c.tf.json:1'])
    expect(Object.keys(constraintsOf(result))).toEqual([`${HASHICORP}/tls`])
    expect(result.calls).toHaveLength(1)
  })

  it.each<[where: string, reason: string, text: string]>([
    ['main.tf:4', 'must be a constant', required(`    aws = {\n      source = "$${'{var.x}'}/aws"\n    }`)],
    ['main.tf:3', 'must be a constant', required('    aws = { version = var.version }')],
    ['main.tf:3', 'must be a constant', required('    aws = local.aws')],
    ['main.tf:3', 'not region', required('    aws = { region = "x" }')],
    ['main.tf:3', 'not a version constraint', required('    aws = "newest"')],
    ['main.tf:3', 'not a version constraint', required('    aws = { version = ">= v1" }')],
    ['main.tf:3', 'not a provider address', required('    aws = { source = "a/b/c/d" }')],
    ['main.tf:3', 'without terraform-provider-', required('    aws = { source = "hashicorp/terraform-provider-aws" }')],
    ['main.tf:3', 'legacy address', required('    aws = { source = "-/aws" }')],
    ['main.tf:2', 'cannot be evaluated', 'module "x" {\n  source = var.source\n}\n'],
    ['main.tf:3', 'cannot be evaluated', 'module "x" {\n  source = "a/b/c"\n  version = local.v\n}\n'],
    ['main.tf:3', 'not a version constraint', 'module "x" {\n  source = "a/b/c"\n  version = "x"\n}\n'],
    ['main.tf:1', 'has no source', 'module "x" {}\n'],
    ['main.tf:2', 'Duplicate module x', 'module "x" { source = "a/b/c" }\nmodule "x" { source = "./b" }\n'],
    ['main.tf:1', 'Missing name for module', 'module { source = "./a" }\n'],
    ['main.tf:1', 'Extraneous label for provider', 'provider "a" "b" {}\n'],
    ['main.tf:2', 'Invalid provider reference', 'resource "a_b" "c" {\n  provider = [aws]\n}\n'],
    ['main.tf:1', 'not a provider address', 'resource "_b" "c" {}\n'],
  ])('an invalid declaration is reported at %s: %s', async (where, reason, text) => {
    const result = await scanRequirements({ 'main.tf': text })
    expect(result.problems.map(({ file, line }) => `${file}:${line}`)).toEqual([where])
    expect(result.problems[0]?.reason).toContain(reason)
  })

  it('a provider with an unknown source or version is left out, not replaced by a default', async () => {
    for (const entry of ['{ source = var.x }', '{ source = "a/aws", version = var.v }', '"new"', 'var.x']) {
      const result = await scanRequirements({ 'main.tf': `${required(`    aws = ${entry}`)}resource "aws_x" "y" {}\n` })
      expect(result.problems).toHaveLength(1)
      expect(result.providers).toEqual([])
    }
  })
})

describe('the selection of configuration files', () => {
  const module = (name: string) => `module "${name}" {\n  source = "${name}"\n}\n`
  const names = async (files: HclFilesByPath, directory?: string) =>
    listRemoteModuleCalls(await scanRequirements(files, directory))

  it('only files in the requested directory are read', async () => {
    const files = { 'main.tf': module('root'), 'net/a.tf': module('net'), 'net/sub/b.tf': module('sub') }
    expect([await names(files), await names(files, 'net')]).toEqual([['root'], ['net']])
  })

  it('hidden files, editor backups and other file types are not read as configuration', async () => {
    const kinds = [
      'a.tf',
      '.a.tf',
      'b.tf~',
      '#c.tf#',
      'd.tftest.hcl',
      'e.tfvars',
      'f.hcl',
      'g.TF',
      'h.tf.bak',
      'i.json',
      'j.tofu',
    ]
    expect(await names(Object.fromEntries(kinds.map((name) => [name, module(name.replaceAll('.', '-'))])))).toEqual([
      'a-tf',
    ])
  })

  it('OpenTofu prefers a .tofu file to the .tf file of the same name, and Terraform ignores it', async () => {
    const files = { 'a.tf': module('one'), 'a.tofu': module('two'), 'b.tf': module('three') }
    expect(listRemoteModuleCalls(await scanRequirements(files, '', 'terraform'))).toEqual(['one', 'three'])
    expect(listRemoteModuleCalls(await scanRequirements(files, '', 'tofu'))).toEqual(['two', 'three'])
  })
})

describe("the version in a test file's provider block", () => {
  const FILES: HclFilesByPath = {
    'main.tf': `${required('    mine = { source = "acme/mine", version = ">= 1.0.0" }')}provider "mine" {}\n`,
    'a.tftest.hcl':
      'provider "mine" {\n  version = "< 2.0.0"\n}\nprovider "tls" {\n  alias = "a"\n  version = "3.0.0"\n}\n',
    'b.tftest.json': '{"provider": {"mine": {"version": "!= 3.0.0"}}}',
  }
  const IN_OPENTOFU = { 'acme/mine': '>= 1.0.0, < 2.0.0, != 3.0.0', 'hashicorp/tls': '3.0.0' }

  it('applies to the whole root for OpenTofu, and not for Terraform', async () => {
    const expected = Object.entries(IN_OPENTOFU).map(([name, constraint]) => [
      `registry.opentofu.org/${name}`,
      constraint,
    ])
    expect(Object.entries(constraintsOf(await scanRequirements(FILES, '', 'tofu')))).toEqual(expected)
    expect(constraintsOf(await scanRequirements(FILES))).toEqual({ 'registry.terraform.io/acme/mine': '>= 1.0.0' })
  })

  it.runIf(hasPrograms('tofu'))('gives the same constraints in the real `tofu init`', async () => {
    await using tofu = await createWorkspace({ providers: {}, cliConfig: '', program: findPrograms('tofu')[0] ?? '' })
    for (const [path, text] of Object.entries(FILES)) await writeFile(join(tofu.dir, path), text)
    // Without a provider in that directory, it names what it looks for, and fails.
    const { stdout } = await tofu.run(['init', '-plugin-dir=.'])
    const wanted = [...stdout.matchAll(/Finding (\S+) versions matching "(.+)"/g)].map((match) => match.slice(1))
    expect(Object.fromEntries(wanted)).toEqual(IN_OPENTOFU)
  })
})

describe.skipIf(terraformAvailable() === undefined)('comparison with the real terraform', () => {
  const CONFIGURATIONS: Readonly<Record<string, HclFilesByPath>> = {
    'every kind of block': {
      'main.tf': `${required('    mine = { source = "acme/mine", version = "~> 1.0, != 1.2.0" }\n    null = "3.0.0"\n    other = { source = "registry.acme.example/team/other" }')}
resource "aws_instance" "a" {}
data "http" "b" {}
ephemeral "random_password" "c" {}
resource "mine_thing" "d" {}
resource "thing_one" "e" {
  provider = mine.west
}
resource "thing_two" "f" {
  provider = archive
}
resource "terraform_data" "g" {}
check "up" {
  data "dns_a_record_set" "h" {}
  assert {
    condition     = aws_instance.a.id != ""
    error_message = "no"
  }
}
provider "google" {}
provider "mine" {
  alias = "west"
}
`,
    },
    'JSON and HCL together, and overrides': {
      'main.tf': `${required('    aws = { source = "hashicorp/aws", version = "~> 4.0" }')}resource "thing_x" "x" {}\n`,
      'more.tf.json': JSON.stringify({
        provider: { google: [{ alias: 'a' }, {}] },
        resource: { null_resource: [{ a: {} }, { b: { provider: 'tls' } }] },
        data: [{ http: { c: {} } }],
      }),
      'a_override.tf': required('    aws = { source = "acme/aws", version = "~> 5.0" }'),
      'override.tf': 'resource "thing_x" "x" {\n  provider = aws\n}\n',
      '.hidden.tf': 'provider "hidden" {}\n',
    },
  }

  it.each(Object.keys(CONFIGURATIONS))(
    'the scan finds the same providers as `terraform providers` for %s',
    async (name) => {
      const files = CONFIGURATIONS[name] ?? {}
      await using terraform = await createWorkspace({ providers: {}, cliConfig: '' })
      for (const [path, text] of Object.entries(files)) await writeFile(join(terraform.dir, path), text)
      const run = await terraform.run(['providers'])
      expect(run.code, run.output).toBe(0)
      const lines = [...run.output.matchAll(/provider\[(.+?)\](?: (.*))?$/gm)]
      const reported = lines.flatMap(([, address = '', constraint = '']) =>
        address.startsWith('terraform.io/builtin/') ? [] : [[address, constraint] as const],
      )
      const result = await scanRequirements(files)
      expect(result.problems).toEqual([])
      expect(constraintsOf(result)).toEqual(Object.fromEntries(reported))
    },
  )

  it('the scan finds the same local modules as `terraform get`', async () => {
    const files: HclFilesByPath = {
      'main.tf': 'module "net" {\n  source = "./net"\n}\n',
      'more.tf.json': '{"module": {"dns": {"source": "./dns"}, "zone": [{"source": "./nowhere"}]}}',
      'z_override.tf': 'module "zone" {\n  source = "./dns/zone"\n}\n',
      'net/main.tf': 'module "sub" {\n  source = "./sub"\n}\n',
      'net/sub/main.tf': '# nothing\n',
      'dns/main.tf': 'module "zone" {\n  source = "./zone"\n}\n',
      'dns/zone/main.tf': '# nothing\n',
    }
    await using terraform = await createWorkspace({ providers: {}, cliConfig: '' })
    for (const [path, text] of Object.entries(files)) {
      await mkdir(dirname(join(terraform.dir, path)), { recursive: true })
      await writeFile(join(terraform.dir, path), text)
    }
    const run = await terraform.run(['get'])
    expect(run.code, run.output).toBe(0)
    const manifest = await readFile(join(terraform.dir, '.terraform/modules/modules.json'), 'utf8')
    const { Modules: installed } = JSON.parse(manifest) as { Modules: { Key: string; Source: string; Dir: string }[] }
    const { called, problems } = await scanRequirements(files)
    expect(problems).toEqual([])
    expect(called).toEqual(new Set(installed.filter(({ Key }) => Key !== '').map(({ Dir }) => Dir)))
  })

  it.each<[text: string, line: number]>([
    ['resource "aws_instance" "x" {\n  ami =\n}\n', 2],
    ['module "x" {\n  source = var.x\n}\n', 2],
    ['module "x" {\n}\n', 1],
    [required('    aws = { source = "a/b/c/d" }'), 3],
    [required('    aws = { source = "hashicorp/terraform-provider-aws" }'), 3],
    [required('    aws = { version = "newest" }'), 3],
    [required('    aws = { version = ">= v1" }'), 3],
    [required('    aws = ["a"]'), 3],
    ['provider "a" "b" {}\n', 1],
    ['module "x" { source = "a/b/c" }\nmodule "x" { source = "./b" }\n', 2],
    ['resource "a_b" "c"\n{\n}\n', 1],
    ['resource "a_b" "c" {\n', 1],
    ['a = 1 b = 2\n', 1],
  ])('the scan and `terraform init` report an error on the same line for %j', async (text, line) => {
    await using terraform = await createWorkspace({ providers: {}, cliConfig: '' })
    await writeFile(join(terraform.dir, 'main.tf'), text)
    const run = await terraform.run(['init', '-backend=false'])
    expect(run.code).toBe(1)
    const { problems } = await scanRequirements({ 'main.tf': text })
    expect(problems.map((each) => each.line)).toEqual([line])
    expect(run.output).toContain(`main.tf line ${line}`)
  })
})
