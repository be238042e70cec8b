import { expect, test } from 'vitest'
import { WarmRequest } from '../../../../src/admin-api/warm.ts'
import { parseWarmRequest } from '../../../../src/server/operations/warm/warm-request-parser.ts'
import { describeWarmSubject } from '../../../../src/server/operations/warm/warm-subject.ts'
import { DEFAULT_REGISTRIES } from '../../../../src/terraform/protocol/default-registry.ts'

async function subjectOf(body: object): Promise<string> {
  const request = WarmRequest.parse(body)
  const parsed = await parseWarmRequest(request, DEFAULT_REGISTRIES.terraform, AbortSignal.timeout(20_000))
  return describeWarmSubject(request, parsed, DEFAULT_REGISTRIES.terraform)
}

const aws = { source: 'hashicorp/aws', version: '~> 6.0' }
const lockFile = 'provider "registry.terraform.io/hashicorp/aws" {\n  version = "5.100.0"\n}\n'
const callOf = (source: string) => `module "a" {\n  source = "${source}"\n}\n`

test.each([
  [{}, 'nothing'],
  [
    { providers: [aws, { source: 'tf.acme.example/acme/widget' }] },
    'hashicorp/aws ~> 6.0 and tf.acme.example/acme/widget',
  ],
  [{ providers: [aws], clients: ['terraform', 'tofu'] }, 'hashicorp/aws ~> 6.0 for Terraform and OpenTofu'],
  [{ providers: [{ source: 'tofu', version: '1.12.6' }] }, 'tofu 1.12.6'],
  [{ modules: [{ source: 'acme/net/aws', version: '1.0.0' }], pin: 'prod' }, 'acme/net/aws 1.0.0 (pin set prod)'],
  [{ modules: [{ source: 'git::https://git.example/acme/net?ref=v1' }] }, 'git::https://git.example/acme/net v1'],
  [{ lockFiles: [lockFile], client: 'tofu' }, 'a lock file with hashicorp/aws 5.100.0 for OpenTofu'],
  [
    { lockFiles: [lockFile, lockFile], providers: [aws] },
    '2 lock files with hashicorp/aws 5.100.0; hashicorp/aws ~> 6.0',
  ],
  [
    { configuration: { 'main.tf': `${callOf('acme/net/aws')}resource "aws_vpc" "a" {}\n` } },
    'a configuration with acme/net/aws and hashicorp/aws',
  ],
  [{ configuration: { 'a/main.tf': '', 'b/main.tf': '' } }, 'the directories a and b'],
  [{ configuration: { 'prod/main.tf': '' }, configurationRoots: ['prod'] }, 'the directory prod'],
  [
    { configuration: { 'main.tf': '', 'a/main.tf': '', 'b/main.tf': '' }, configurationRoots: ['', 'a', 'b'] },
    'the directories ., a and 1 more',
  ],
])('the subject of %j is "%s"', async (body, subject) => {
  expect(await subjectOf(body)).toBe(subject)
})

test('a subject stays short for many long names', async () => {
  const modules = Array.from({ length: 500 }, (_, n) => ({
    source: `git::https://git.example/acme/net${n}//${'directory/'.repeat(100)}`,
  }))
  expect(await subjectOf({ modules })).toMatch(/^.{1,210} and 498 more$/)
})

test.each([
  'git::https://user:hunter2@git.example/acme/net?ref=v1',
  'git::https://hunter2@git.example/acme/net',
  'git::ssh://git@git.example/acme/net?sshkey=hunter2&ref=v1',
  'git::https://git.example/acme/net?ref=v1&token=hunter2',
  'git::https://git.example/acme/net?ref=hunter2@git.example/acme/net',
  'git::https://user.example/a/hunter2@git.example/acme/net',
  'https://files.example/hunter2/net.zip?signature=hunter2',
  's3::https://bucket.example/net.zip?aws_access_key_secret=hunter2',
])('a subject has no credentials from %s', async (source) => {
  const listed = await subjectOf({ modules: [{ source }] }).catch(() => 'rejected')
  expect([listed, await subjectOf({ configuration: { 'main.tf': callOf(source) } })].join()).not.toContain('hunter2')
})
