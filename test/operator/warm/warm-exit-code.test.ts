import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { Job } from '../../../src/admin-api/jobs.ts'
import { jobExitCode } from '../../../src/operator/job/result.ts'
import { readWarmRequest } from '../../../src/operator/warm/warm-request.ts'
import { createWarm, warmed } from '../../server/operations/warm/warm-fixture.ts'
import { makeTempFolder } from '../../server/store/temp-folder.ts'
import type { Files } from '../../terraform/hcl/read-needs.ts'

const call = (source: string, more = '') => `module "m" {\n  source = ${source}\n  ${more}\n}\n`
const unit = (source: string) => `terraform {\n  source = ${source}\n}\n`
const UNKNOWN = call('var.source')
const UNPUBLISHED = call('"registry.example.test/acme/nothing/aws"')
const LARGE = '#'.repeat(1_000_001)

/** Scripts that warm and then export rely on this: the second release failed and succeeded for the same directories. */
test.each<[string, number, Files]>([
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
  ['a circle', 0, { 'main.tf': call('"./m"'), 'm/main.tf': call('"../"') }],
])('warm reports %s, and exits with %i without --strict', async (_, code, files) => {
  await using folder = await makeTempFolder()
  for (const [name, text] of Object.entries(files)) {
    const path = join(folder.path, name)
    await mkdir(dirname(path), { recursive: true })
    await (text.startsWith('-> ') ? symlink(text.slice(3), path) : writeFile(path, text))
  }
  const parts = createWarm()
  parts.modulesUpstream.publish('acme/net/aws', '1.0.0', { 'main.tf': UNKNOWN })
  const lists = { words: [folder.path], module: [], lockFile: [], fromFile: [], platform: [] }
  const request = await readWarmRequest({ ...lists, for: ['terraform'], followModules: true, dryRun: false })
  const job = Job.parse((await warmed(parts, request)).job)
  expect([jobExitCode(job), job.coverage?.notCoveredCount]).toEqual([code, 1])
})
