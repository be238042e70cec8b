import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { Job } from '../../../src/admin-api/jobs.ts'
import { MirrorError } from '../../../src/base/errors.ts'
import { getJobExitCode } from '../../../src/operator/job/result.ts'
import { buildWarmRequest } from '../../../src/operator/warm/warm-request.ts'
import { formatRequiredProviders } from '../../client/laptop.ts'
import { createWarmFixture, runWarmJob } from '../../server/operations/warm/warm-fixture.ts'
import { createTempDirectory } from '../../server/store/temp-directory.ts'
import type { HclFilesByPath } from '../../terraform/hcl/scan-fixture.ts'

const call = (source: string, more = '') => `module "m" {\n  source = ${source}\n  ${more}\n}\n`
const unit = (source: string) => `terraform {\n  source = ${source}\n}\n`
const UNKNOWN = call('var.source')
const UNPUBLISHED = call('"registry.example.test/acme/nothing/aws"')
const LARGE = '#'.repeat(1_000_001)

test.each<[string, number, HclFilesByPath]>([
  ['an unknown source', 1, { 'main.tf': UNKNOWN }],
  ['an unknown version', 1, { 'main.tf': call('"a/b/c"', 'version = var.version') }],
  ['an unknown source in a local module', 1, { 'main.tf': call('"./m"'), 'm/main.tf': UNKNOWN }],
  ['an unknown source in one of two roots', 1, { 'a/main.tf': '', 'b/main.tf': UNKNOWN }],
  ['an unknown source in the module of a unit', 1, { 'a/terragrunt.hcl': unit('"../m"'), 'm/main.tf': UNKNOWN }],
  ['a failure in the module of a unit', 1, { 'a/terragrunt.hcl': unit('"../m"'), 'm/main.tf': UNPUBLISHED }],
  ['a file that is too large', 1, { 'a/main.tf': '', 'b/main.tf': LARGE }],
  ['only files of the other client', 1, { 'main.tofu': '' }],
  ['an unknown source in a nested root', 0, { 'main.tf': '', 'example/main.tf': UNKNOWN }],
  ['a large file in a nested root', 0, { 'main.tf': '', 'example/main.tf': LARGE }],
  ['an unknown source in a linked file', 0, { 'main.tf': '', 'link.tf': '-> text', text: UNKNOWN }],
  ['a broken link', 0, { 'main.tf': '', 'link.tf': '-> nothing' }],
  ['an unknown source of a unit', 0, { 'a/terragrunt.hcl': unit('run_cmd("x")'), 'm/main.tf': '' }],
  ['an unknown source in a registry module', 0, { 'main.tf': call('"registry.example.test/acme/net/aws"') }],
  ['a cycle of module calls', 0, { 'main.tf': call('"./m"'), 'm/main.tf': call('"../"') }],
])('warm fails over %s, and exits with %i with --no-strict', async (_, code, files) => {
  const job = await warm(files)
  expect([getJobExitCode(job), job.coverage?.notCoveredCount]).toEqual([1, 1])
  expect(getJobExitCode({ ...job, strict: false })).toBe(code)
})

const WIDGET = 'registry.example.test/acme/widget'
const INCLUDE = 'include {\n  path = find_in_parent_folders()\n}\n'
const lock = (version: string, more = '') => ({
  '.terraform.lock.hcl': `provider "${WIDGET}" {\n  version = "${version}"\n  ${more}\n}\n`,
})
const below = (directory: string, files: HclFilesByPath) =>
  Object.fromEntries(Object.entries(files).map(([name, text]) => [join(directory, name), text]))
const generate = (contents: string) =>
  `generate "v" {\n  path = "v.tf"\n  if_exists = "overwrite"\n  contents = ${contents}\n}\n`
const VERSIONS = formatRequiredProviders({ widget: '1.1.0' })
const PARENT = {
  'terragrunt.hcl': generate(JSON.stringify(VERSIONS)),
  'variables.tf': 'variable "a" {}',
  'app/terragrunt.hcl': INCLUDE,
  'app/main.tf': '',
}

describe.each(['.', 'env'])('a terragrunt.hcl in %s that units include', (directory) => {
  test.each<[string, HclFilesByPath]>([
    ['an outdated lock file', lock('1.0.0')],
    ['a locked version that was withdrawn', lock('0.1.0')],
    ['a locked hash of other files', lock('1.1.0', `hashes = ["zh:${'0'.repeat(64)}"]`)],
    [
      'a backend, and an expression that works only in units',
      {
        'backend.tf': 'terraform {\n  backend "s3" {}\n}\n',
        'terragrunt.hcl': generate(`file("\${get_terragrunt_dir()}/versions.tftpl")`),
        'app/versions.tftpl': VERSIONS,
      },
    ],
  ])('warm only warns if the parent Terragrunt directory has %s', async (_, files) => {
    const job = await warm(below(directory, { ...PARENT, ...files }))
    expect([getJobExitCode(job), job.coverage?.notCovered]).toEqual([0, []])
    expect(job.coverage?.warnings?.length).toBeGreaterThan(0)
  })

  test('warm still fails during an origin outage', async () => {
    const parts = createWarmFixture()
    const fields = { host: 'registry.example.test', upstreamUrl: 'https://registry.example.test/' }
    parts.providersUpstream.openArchive = () => Promise.reject(new MirrorError('UPSTREAM_UNREACHABLE', 'down', fields))
    expect(getJobExitCode(await warm(below(directory, { ...PARENT, ...lock('1.0.0') }), parts))).toBe(1)
  })

  test("warm still fetches the parent directory's locked version, in case init runs there", async () => {
    expect((await warm(below(directory, { ...PARENT, ...lock('1.0.0') }))).outcomes.done).toBe(2)
  })

  test.each<[string, HclFilesByPath]>([
    ['it has resources of its own', { 'main.tf': 'resource "terraform_data" "a" {}' }],
    ['it has outputs for other units', { 'outputs.tf': 'output "a" {\n  value = 1\n}\n' }],
    ['a unit needs the same version', below('app', lock('0.1.0'))],
  ])("warm still fails over the parent directory's withdrawn version if %s", async (_, files) => {
    const job = await warm(below(directory, { ...PARENT, ...lock('0.1.0'), ...files }))
    expect(getJobExitCode(job)).toBe(1)
    expect(job.coverage?.notCovered).toContainEqual(expect.objectContaining({ item: `${WIDGET} 0.1.0 linux_amd64` }))
  })
})

async function warm(files: HclFilesByPath, parts = createWarmFixture()): Promise<Job> {
  await using tempDir = await createTempDirectory()
  for (const [name, text] of Object.entries(files)) {
    const path = join(tempDir.path, name)
    await mkdir(dirname(path), { recursive: true })
    await (text.startsWith('-> ') ? symlink(text.slice(3), path) : writeFile(path, text))
  }
  parts.modulesUpstream.publish('acme/net/aws', '1.0.0', { 'main.tf': UNKNOWN })
  for (const version of ['1.0.0', '1.1.0']) await parts.providersUpstream.publish('acme/widget', version)
  const lists = { args: [tempDir.path], module: [], lockFile: [], fromFile: [], platform: [] }
  const request = await buildWarmRequest({ ...lists, for: ['terraform'], followModules: true, dryRun: false })
  return Job.parse((await runWarmJob(parts, { ...request, strict: true })).job)
}
