import { expect, test } from 'vitest'
import { Traffic } from '../../src/client/exec/traffic.ts'
import { parseInitCommand } from '../../src/client/prepare/init-command.ts'
import { readInitNeeds } from '../../src/client/prepare/init-needs.ts'
import { PLATFORM } from '../../src/client/prepare/prepare-provider.ts'
import type { Client } from '../../src/terraform/protocol/client-configuration.ts'
import { directoryWith, type Files } from '../server/in-house/in-house-fixture.ts'

const MAIN = { 'main.tf': 'terraform {\n  required_providers {\n    aws = { version = "~> 5.0" }\n  }\n}\n' }

async function listNeeds(client: Client, files: Files, ...flags: string[]): Promise<string[]> {
  const init = parseInitCommand(client, [client, `-chdir=${await directoryWith(files)}`, 'init', ...flags], {})
  const needs = init && (await readInitNeeds(init, {}, new AbortController().signal))
  return needs?.map(({ address, version }) => `${address} ${version}`) ?? []
}

test('a provider that the client got elsewhere is not missing, unless it was to be upgraded', async () => {
  const files = { ...MAIN, [`.terraform/providers/registry.terraform.io/hashicorp/aws/5.1.0/${PLATFORM}/program`]: '' }
  expect(await listNeeds('terraform', files)).toEqual([])
  expect(await listNeeds('terraform', files, '-upgrade')).toEqual(['registry.terraform.io/hashicorp/aws ~> 5.0'])
})

test("OpenTofu needs the version in Terraform's lock file from its own registry", async () => {
  const lock = 'provider "registry.terraform.io/hashicorp/aws" {\n  version = "5.1.0"\n}\n'
  expect(await listNeeds('tofu', { ...MAIN, '.terraform.lock.hcl': lock })).toContain(
    'registry.opentofu.org/hashicorp/aws 5.1.0',
  )
})

test('the source of -from-module is needed, although no file names it', async () => {
  expect(await listNeeds('terraform', {}, '-from-module=git::https://example.com/acme/net.git?ref=v2')).toEqual([
    'git::https://example.com/acme/net v2',
  ])
})

test("the client's search for a name to suggest is not reported as a legacy address", () => {
  const traffic = new Traffic('the mirror')
  traffic.reject('v1/providers/registry.terraform.io/-/awss/versions', { message: 'a legacy address', status: 404 })
  expect(traffic.summarize({ hasFailed: true })).toContain('legacy')
  traffic.explain('registry.terraform.io/hashicorp/awss', 'it does not exist')
  expect(traffic.summarize({ hasFailed: true })).not.toContain('legacy')
})
