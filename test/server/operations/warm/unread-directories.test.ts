import { posix } from 'node:path'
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
])('warns of a Terragrunt source above all the files that were sent: %s', async (_, root, source, expected) => {
  const configuration = { [posix.join(root, 'terragrunt.hcl')]: unit(source) }
  expect(await listUnread(configuration, [root])).toEqual([expected])
})

test.each([
  ['has only subdirectories', '../../modules', 'modules/net/main.tf'],
  ['is above the unit, and has other subdirectories', '../..', 'modules/net/main.tf'],
])('does not warn of a Terragrunt source that was sent and %s', async (_, source, path) => {
  expect(await listUnread({ 'infra/prod/terragrunt.hcl': unit(source), [path]: '' }, ['infra/prod'])).toEqual([])
})
