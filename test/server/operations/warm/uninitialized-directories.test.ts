import { describe, expect, test } from 'vitest'
import { createWarmFixture, runWarmJob } from './warm-fixture.ts'

const WIDGET = 'registry.example.test/acme/widget'
const call = (source: string) => `module "m" {\n  source = "${source}"\n}\n`
const lock = (version: string) => `provider "${WIDGET}" {\n  version = "${version}"\n}\n`
const NEEDS_NEW = `terraform {\n  required_providers {\n    widget = { source = "${WIDGET}", version = ">= 1.1.0" }\n  }\n}\n`
const CALLED = { 'main.tf': call('./app'), 'app/main.tf': NEEDS_NEW, 'app/.terraform.lock.hcl': lock('1.0.0') }

async function warm(configuration: Record<string, string>) {
  const fixture = createWarmFixture()
  for (const version of ['1.0.0', '1.1.0']) await fixture.providersUpstream.publish('acme/widget', version)
  const { job, outcomes } = await runWarmJob(fixture, { client: 'terraform', strict: true, configuration })
  return { succeeded: job.succeeded, warnings: job.coverage?.warnings ?? [], outcomes }
}

describe('a called module that has a lock file', () => {
  test.each([
    ['is outdated', lock('1.0.0')],
    ['has a version that is gone', lock('0.9.0')],
    ['is invalid', '<<<<<<< HEAD\n'],
  ])('only causes a warning if that file %s', async (_, text) => {
    const { succeeded, warnings } = await warm({ ...CALLED, 'app/.terraform.lock.hcl': text })
    expect(succeeded).toBe(true)
    expect(warnings).toContainEqual(expect.objectContaining({ file: 'app/.terraform.lock.hcl' }))
  })

  test('is still warmed, in case someone initializes it', async () => {
    expect(JSON.stringify((await warm(CALLED)).outcomes)).toContain(`${WIDGET} 1.0.0 linux_amd64`)
  })

  test.each<[string, Record<string, string>]>([
    ['has a backend', { 'app/backend.tf': 'terraform {\n  backend "local" {}\n}\n' }],
    ['has tests', { 'app/main.tftest.hcl': 'run "a" {}\n' }],
    ['is a Terragrunt unit', { 'app/terragrunt.hcl': '' }],
    ['has an invalid file that its caller reads', { 'app/more.tf': 'locals {' }],
  ])('fails the warm if it %s', async (_, files) => {
    expect((await warm({ ...CALLED, ...files })).succeeded).toBe(false)
  })

  test('fails the warm if it is only called by a directory that it calls itself', async () => {
    const cycle = { 'a/main.tf': call('../b'), 'b/main.tf': call('../a') }
    const locks = { 'a/.terraform.lock.hcl': '', 'b/.terraform.lock.hcl': '' }
    expect((await warm({ ...cycle, ...locks })).succeeded).toBe(false)
  })
})

test("a template in Terragrunt's .boilerplate directory is no root", async () => {
  const template = { '.boilerplate/terragrunt.hcl': 'terraform {\n  source = {{ .source }}\n}\n' }
  expect(await warm({ 'main.tf': NEEDS_NEW, ...template })).toMatchObject({ succeeded: true, warnings: [] })
})
