import { expect, test } from 'vitest'
import { createWarmFixture, runWarmJob } from './warm-fixture.ts'

const CALL = 'module "m" {\n  source = "./child"\n}\n'

async function listUnread(configuration: Record<string, string>, configurationRoots?: string[]) {
  const { job } = await runWarmJob(createWarmFixture(), { configuration, configurationRoots, client: 'terraform' })
  expect(job.coverage?.notCovered).toEqual([])
  return (job.coverage?.warnings ?? []).map(({ file }) => file)
}

test.each([
  'prod/main.tf',
  'envs/prod/main.tofu',
  'prod/terragrunt.hcl',
  'prod/terragrunt.stack.hcl',
  'prod/main.tfcomponent.hcl',
  'child/.terraform.lock.hcl',
  'child/example/main.tf',
  '../prod/main.tf',
  '../main.tf',
])('warns that %s was not read, unless the request lists its roots', async (path) => {
  const configuration = { 'main.tf': CALL, 'child/main.tf': '', [path]: '' }
  expect(await listUnread(configuration)).toEqual([path])
  expect(await listUnread(configuration, [''])).toEqual([])
})

test.each([
  ['a called module', { './main.tf': CALL, 'child\\main.tf': '', 'child/main.tofu': '' }],
  ['the source of a unit', { 'terragrunt.hcl': 'terraform {\n  source = "./child"\n}\n', 'child/main.tf': '' }],
  ['a called module that is also a unit', { 'main.tf': CALL, 'child/main.tf': '', 'child/terragrunt.hcl': '' }],
  ['files that make no root', { 'main.tf': '', 'docs/README.md': '', 'envs/prod.tfvars': '' }],
  ['the parents of a stack', { 'terragrunt.stack.hcl': '', '../terragrunt.hcl': '' }],
])('does not warn of %s', async (_, configuration) => {
  expect(await listUnread(configuration)).toEqual([])
})

test('the error for an empty top directory names configurationRoots', async () => {
  await expect(listUnread({ 'infra/main.tf': '' })).rejects.toThrow('configurationRoots')
})
