import { posix } from 'node:path'
import { expect, test } from 'vitest'
import { buildWarmRequest } from '../../../../src/operator/warm/warm-request.ts'
import type { WarmJobRequest } from '../../../../src/server/operations/warm/warm-request.ts'
import { tempDirectoryWithFiles } from '../../in-house/in-house-fixture.ts'
import { createWarmFixture, runWarmJob } from './warm-fixture.ts'

type Files = Record<string, string>

const call = (source: string) => `module "m" {\n  source = "${source}"\n}\n`
const CALL = call('./child')
const stack = (path: string) => `unit "a" {\n  source = "../units/a"\n  path = ${path}\n}\n`
const runModule = (source: string) => `run "a" {\n  module {\n    source = "${source}"\n  }\n}\n`
const LOCK = 'provider "registry.example.test/acme/widget" {\n  version = "1.0.0"\n}\n'

async function warm(request: Partial<WarmJobRequest>) {
  const fixture = createWarmFixture()
  await fixture.providersUpstream.publish('acme/widget', '1.0.0')
  const { job, outcomes } = await runWarmJob(fixture, { client: 'terraform', strict: true, ...request })
  const { roots = [], notCovered = [], warnings = [] } = job.coverage ?? {}
  const gaps = notCovered.map(({ file }) => file)
  return { roots: roots.map(({ path }) => path), gaps, warnings, outcomes, succeeded: job.succeeded }
}

test.each<[string, Files, string[]]>([
  ['one root below the top', { 'infra/main.tf': '' }, ['infra']],
  ['a called module', { 'main.tf': CALL, 'child/main.tf': '' }, ['.']],
  [
    'a root below a module',
    { 'main.tf': CALL, 'child/main.tf': '', 'child/a/main.tofu.json': '{}', 'child/a/b.tf': '' },
    ['.', 'child/a'],
  ],
  ['a root below "modules"', { 'a/main.tf': '', 'modules/b/main.tf': '' }, ['a', 'modules/b']],
  ['a called module with a lock file', { 'main.tf': CALL, 'child/.terraform.lock.hcl': LOCK }, ['.', 'child']],
  ['modules that call each other', { 'a/main.tf': call('../b'), 'b/main.tf': call('../a') }, ['a', 'b']],
  ['a unit and its source', { 'a/terragrunt.hcl': 'terraform {\n  source = "../b"\n}\n', 'b/main.tf': '' }, ['a']],
  ['a Terraform Stack', { 'main.tf': '', 'prod/main.tfcomponent.hcl': '' }, ['.', 'prod']],
  ['files that make no root', { 'main.tf': '', 'docs/README.md': '', 'envs/prod.tfvars': '' }, ['.']],
  [
    'the copies of tools',
    { 'main.tf': '', '.terraform/modules/a/main.tf': '', 'a/.terragrunt-cache/b/main.tf': '' },
    ['.'],
  ],
  ['tests below a root', { 'main.tf': '', 'tests/unit/a.tftest.hcl': '' }, ['.']],
  ['tests without a root', { 'tests/a.tftest.hcl': runModule('./b'), 'b/main.tf': '' }, ['.', 'b']],
  [
    'tests in a directory of another name',
    { 'checks/a.tftest.hcl': runModule('../b'), 'b/main.tf': '' },
    ['b', 'checks'],
  ],
  ['an invalid example', { 'main.tf': '', 'example/main.tf': '{' }, ['.', 'example']],
  [
    'a stack, its template, and a lock file at an unknown path',
    {
      'live/terragrunt.stack.hcl': stack('get_env("STAGE", "dev")'),
      'live/.terragrunt-stack/prod/terragrunt.hcl': '',
      'live/.terragrunt-stack/prod/.terraform.lock.hcl': LOCK,
      'units/a/terragrunt.hcl': '',
    },
    ['live'],
  ],
])('a job for posted files ends like one from the command: %s', async (_, configuration, roots) => {
  const directory = await tempDirectoryWithFiles(configuration)
  const lists = { module: [], lockFile: [], fromFile: [], platform: [] }
  const sent = await buildWarmRequest({ ...lists, args: [directory], followModules: true, dryRun: false })
  const posted = await warm({ configuration, strict: false })
  expect(posted).toMatchObject({ roots, succeeded: true })
  expect(posted).toEqual(await warm({ ...sent, strict: false }))
})

test.each<[string, Files, string[]]>([
  ['nothing calls it', { '..\\prod\\main.tf': '' }, ['.', '../prod']],
  ['it is called', { 'a.tf': call('../b'), '../b/main.tf': '', '../b/.terraform.lock.hcl': LOCK }, ['.']],
  ['it has files that a unit may include', { '../terragrunt.hcl': '' }, ['.']],
])('a posted directory outside the top is a root only if nothing else explains it: %s', async (_, files, roots) => {
  expect((await warm({ configuration: { './main.tf': '', ...files } })).roots).toEqual(roots)
})

test('the modules of tests without a root are followed', async () => {
  const configuration = { 'tests/a.tftest.hcl': runModule('registry.example.test/acme/net/aws') }
  expect(Object.keys((await warm({ configuration })).outcomes).join()).toContain('acme/net/aws')
})

test('a test whose module is missing names -test-directory, with which the module is found', async () => {
  const configuration = { 'tests/unit/a.tftest.hcl': runModule('./b'), 'b/main.tf': '' }
  const { job } = await runWarmJob(createWarmFixture(), { client: 'terraform', strict: true, configuration })
  expect(job.coverage?.notCovered).toMatchObject([{ remedy: expect.stringContaining('TF_CLI_ARGS=-test-directory=') }])
  const checkout = { environment: { TF_CLI_ARGS: '-test-directory=tests/unit' } }
  expect(await warm({ configuration, checkout })).toMatchObject({ roots: ['.', 'b'], succeeded: true })
})

test('a request that lists its roots has no others', async () => {
  const configuration = { 'main.tf': '', 'prod/main.tf': '' }
  expect(await warm({ configuration, configurationRoots: [''] })).toMatchObject({ roots: ['.'], warnings: [] })
})

test.each<Files>([{ 'infra/README.md': '' }, { '../a/a.tf': call('../b'), '../b/b.tf': call('../a') }])(
  'files without any root are rejected: %j',
  async (configuration) => {
    await expect(warm({ configuration })).rejects.toThrow('no configuration files')
  },
)

/** A unit that generates a file may have a source without configuration. */
const unit = (source: string) => `terraform {
  source = "${source}"
}
generate "backend" {
  path = "backend.tf"
  if_exists = "overwrite"
  contents = ""
}
`

test.each([
  ['the top directory', 'infra/prod', '../..', '.'],
  ['a directory below the top', 'repo/infra/prod', '../..', 'repo'],
  ['the parent of the top directory', '', '..', '..'],
  ['a directory far above the top', 'prod', '../../..', '../..'],
])('a Terragrunt source above all the files that were sent is not covered: %s', async (_, root, source, expected) => {
  const configuration = { [posix.join(root, 'terragrunt.hcl')]: unit(source) }
  expect(await warm({ configuration })).toMatchObject({ gaps: [expected], succeeded: false })
  const remedied = { ...configuration, [posix.join(expected, 'empty')]: '' }
  expect(await warm({ configuration: remedied })).toMatchObject({ gaps: [], succeeded: true })
})

test.each([
  ['has only subdirectories', '../../modules', 'modules/net/main.tf'],
  ['is above the unit, and has other subdirectories', '../..', 'modules/net/main.tf'],
])('a Terragrunt source is covered if it was sent and %s', async (_, source, path) => {
  const configuration = { 'infra/prod/terragrunt.hcl': unit(source), [path]: '' }
  expect(await warm({ configuration })).toMatchObject({ gaps: [], warnings: [] })
})

test("the source of a unit's template counts only where the stack generates the unit", async () => {
  const configuration = {
    'infra/live/terragrunt.stack.hcl': stack('"a"'),
    'infra/units/a/terragrunt.hcl': unit('../../..'),
  }
  expect(await warm({ configuration })).toMatchObject({ roots: ['infra/live'], gaps: [] })
})

test.each<[Files, boolean]>([
  [{ 'README.md': '' }, false],
  [{ prod: CALL }, false],
  [{ '.terraform-version': '1.15.5' }, true],
])('posted files succeed only if they can name something to warm: %j', async (configuration, succeeded) => {
  expect(await warm({ configuration })).toMatchObject({ succeeded })
})

test.each<[string, Files, string[], Files?]>([
  ['in the root', { 'prod.tfvars': 'dir = "b"' }, ['prod.tfvars']],
  ['one directory below', { 'env/prod.tfvars.json': '{"dir":"b"}' }, ['env/prod.tfvars.json']],
  ['unless it sets another variable', { 'prod.tfvars': 'other = "b"' }, []],
  ['unless it belongs to another module', { 'child/prod.tfvars': 'dir = "b"' }, []],
  ['unless the request has the value', { 'prod.tfvars': 'dir = "b"' }, [], { TF_CLI_ARGS: '-var dir=child' }],
])(
  'a posted file for -var-file that may change a source is not covered: %s',
  async (_, files, gaps, environment = {}) => {
    const main = `variable "dir" {\n  default = "child"\n}\n${call(`./\${var.dir}`)}`
    const configuration = { 'main.tf': main, 'child/main.tf': '', ...files }
    const posted = await warm({ configuration, client: 'tofu', checkout: { environment } })
    expect(posted).toMatchObject({ gaps, succeeded: gaps.length === 0 })
  },
)
