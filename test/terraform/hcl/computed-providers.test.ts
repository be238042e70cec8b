import { Readable } from 'node:stream'
import { describe, expect, it } from 'vitest'
import { validateModuleCode } from '../../../src/terraform/hcl/module-check.ts'
import type { InitRequirements } from '../../../src/terraform/hcl/requirement-scan.ts'
import { createWarmFixture, runWarmJob } from '../../server/operations/warm/warm-fixture.ts'
import { type HclFilesByPath, scanRequirements } from './scan-fixture.ts'

const required = (entry: string) => `terraform {\n  required_providers {\n    p = ${entry}\n  }\n}\n`
const variable = (more = '') => `variable "v" {\n  const = true\n  ${more}\n}\n`
const call = (name: string, source: string, value: string) =>
  `module "${name}" {\n  source = "${source}"\n  v = "${value}"\n}\n`
const listProviders = ({ providers }: InitRequirements) =>
  providers.map(({ source, constraint = 'any' }) => `${source.namespace}/${source.type} ${constraint}`)

const ENTRY = '{ source = "acme/p", version = var.v }'
const MODULE = `${required(ENTRY)}${variable('default = "1.0.0"')}resource "p_a" "b" {}\n`

describe('expressions in required_providers', () => {
  it.each<[string, string, HclFilesByPath]>([
    ['a default', 'acme/p 1.0.0', {}],
    ['a variable file', 'acme/p 2.0.0', { 'a.auto.tfvars': 'v = "2.0.0"' }],
    ['an overridden default', 'acme/p 2.0.0', { 'override.tf': 'variable "v" { default = "2.0.0" }' }],
    ['a null version', 'acme/p any', { 'override.tf': 'variable "v" { default = null }' }],
    ['a condition for null', 'hashicorp/p any', { 'override.tf': required('{ version = false ? var.v : null }') }],
    ['a constant override', 'hashicorp/p 3.0.0', { 'override.tf': required('"3.0.0"') }],
    ['a computed override', 'hashicorp/p > 1.0.0', { 'override.tf': required('{ version = "> #{var.v}" }') }],
    ['a provider block', 'acme/p 1.0.0, < 2.0', { 'a.tf': 'provider "p" { version = "< 2.0" }' }],
    [
      'a local',
      'corp/p any',
      {
        'main.tf': required('{ source = "#{local.a.org}/p" }'),
        'a.tf': 'locals {\n  a = { org = lower("CORP"), id = data.a.b.id }\n}',
      },
    ],
    [
      'a file',
      'hashicorp/p 4.0.0',
      {
        'main.tf': `${required('{ version = local.v }')}locals { v = file("#{path.module}/VERSION") }`,
        VERSION: '4.0.0',
      },
    ],
    [
      'the JSON syntax',
      'hashicorp/p 1.0.0',
      { 'override.tf.json': '{"terraform": {"required_providers": {"p": {"version": "#{var.v}"}}}}' },
    ],
    ['the inputs of a Terragrunt unit', 'acme/p 2.0.0', { 'terragrunt.hcl': 'inputs = { v = "2.0.0" }' }],
    [
      'a generated file',
      'acme/p 1.0.0',
      { 'main.tf': '', 'terragrunt.hcl': `generate "a" {\n  path = "a.tf"\n  contents = <<E\n${MODULE}E\n}` },
    ],
  ])('are evaluated with %s', async (_, expected, files) => {
    const needs = await scanRequirements({ 'main.tf': MODULE, ...files })
    expect([listProviders(needs), needs.problems]).toEqual([[expected], []])
  })

  it('are evaluated for each call of a module', async () => {
    const files = { 'main.tf': call('a', './m', '> 1.0') + call('b', './m', '< 3.0'), 'm/main.tf': MODULE }
    expect(listProviders(await scanRequirements(files))).toEqual(['acme/p > 1.0', 'acme/p < 3.0'])
  })

  it.each([
    ['unknown', 'has no default', ENTRY, variable()],
    ['unknown', 'a string is required', '{ source = var.v }', variable('default = null')],
    ['unknown', 'itself', '{ source = local.a }', 'locals { a = local.a }'],
    ['invalid', 'not a version constraint', ENTRY, variable('default = "newest"')],
    ['invalid', 'not a provider address', '{ source = var.v }', variable('default = "a/b/c/d"')],
    ['invalid', 'const = true', ENTRY, 'variable "v" { default = "1.0.0" }'],
    ['invalid', 'const = true', '{ version = local.a }', 'variable "v" {}\nlocals { a = try(var.v, "1.0.0") }'],
    ['invalid', 'local.typo is not defined', '{ version = local.typo }', ''],
    ['invalid', 'refers to data', '{ version = data.a.b.c }', ''],
    ['invalid', 'must be a constant', '{ version = ["1.0.0"] }', ''],
    ['invalid', 'must be a constant', 'var.v', variable('default = "1.0.0"')],
    ['invalid', 'Duplicate', ENTRY, variable('default = "1.0.0"') + required('"1.0.0"')],
  ])('are %s, and no provider is guessed: %s in %s', async (kind, reason, entry, more) => {
    const needs = await scanRequirements({ 'main.tf': `${required(entry)}resource "p_a" "b" {}\n${more}` })
    expect(needs).toMatchObject({
      providers: [],
      problems: [{ kind, line: 3, reason: expect.stringContaining(reason) }],
    })
  })

  it('are invalid for OpenTofu, and identify Terraform as the client', async () => {
    const needs = await scanRequirements({ 'main.tf': MODULE }, '', 'tofu')
    expect(needs).toMatchObject({ providers: [], problems: [{ kind: 'invalid' }] })
    expect([...needs.clients]).toEqual(['terraform'])
  })

  it('are invalid in the files of a Stack', async () => {
    const text = `required_providers {\n  p = ${ENTRY}\n}\n${variable('default = "1.0.0"')}`
    expect((await scanRequirements({ 'a.tfcomponent.hcl': text })).problems).toMatchObject([{ kind: 'invalid' }])
  })

  it('are warmed with the arguments of the caller, also if the module is cached already', async () => {
    const host = 'registry.example.test'
    const parts = createWarmFixture()
    parts.modulesUpstream.publish('acme/net/aws', '1.0.0', { 'main.tf': MODULE.replace('acme', `${host}/acme`) })
    const versions = ['2.0.0', '3.0.0']
    for (const version of versions) await parts.providersUpstream.publish('acme/p', version)
    for (const version of versions) {
      const configuration = { 'main.tf': call('m', `${host}/acme/net/aws`, version) }
      const { job, outcomes } = await runWarmJob(parts, { configuration })
      expect([outcomes[`${host}/acme/p ${version} linux_amd64`], job.coverage?.notCovered]).toEqual(['done', []])
    }
  })
})

describe('the check before publishing', () => {
  const check = (path: string, text: string) =>
    validateModuleCode(new Map([[path, { size: text.length, read: () => Readable.from([Buffer.from(text)]) }]]), {})

  it.each([
    ['with', MODULE],
    ['without', required(ENTRY) + variable()],
  ])('accepts a const variable %s a default, and says which clients can read it', async (_, text) => {
    const { errors, warnings } = await check('main.tf', text)
    expect(errors).toEqual([])
    expect(warnings).toContainEqual(expect.stringContaining('main.tf:3 needs Terraform 1.17'))
  })

  it.each([
    ['main.tofu', MODULE],
    ['main.tf', MODULE.replace('const = true', '')],
  ])('rejects an expression that no client accepts in %s', async (path, text) => {
    expect(await check(path, text)).toMatchObject({ errors: [expect.stringContaining('is not valid')], warnings: [] })
  })
})
