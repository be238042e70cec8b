import { describe, expect, it } from 'vitest'
import type { WarmRequest } from '../../../../src/server/operations/warm/warm-request.ts'
import { createWarm, planned, warmed } from './warm-fixture.ts'

const HOST = 'registry.example.test'
const call = (source: string, more = '') => `module "m" {\n  source = "${source}"\n  ${more}\n}\n`
const needs = (type: string) =>
  `terraform {\n  required_providers {\n    ${type} = { source = "${HOST}/acme/${type}" }\n  }\n}\n`

describe('the coverage report', () => {
  it('has file, line, reason and remedy of all that is missing, survives a restart, and the rest is fetched', async () => {
    const parts = createWarm()
    await parts.providersUpstream.publish('acme/widget', '1.0.0')
    parts.modulesUpstream.publish('acme/net/aws', '1.0.0', {
      'a.tf': 'oops',
      'b.tf': needs('widget'),
      'c.tf': call('./gone'),
    })
    const configuration = {
      'a.tf': call(`${HOST}/acme/net/aws`),
      'b.tf': call('a/b/c', 'version = var.v').replace('"m"', '"n"'),
      'c.tf': needs('nothing'),
    }
    const notCovered = [{ file: 'link.tf', reason: 'not read', remedy: 'Fix it.' }]
    const { job, outcomes } = await warmed(parts, { configuration, checkout: { notCovered } })
    expect(outcomes[`${HOST}/acme/widget 1.0.0 linux_amd64`]).toBe('done')
    expect(job.coverage).toMatchObject({
      roots: [{ path: '.', clients: ['terraform'] }],
      notCoveredCount: 5,
      optionalFailures: 0,
    })
    expect(job.coverage?.notCovered).toMatchObject([
      { file: 'b.tf', line: 3, reason: expect.stringContaining('var.v'), remedy: expect.stringContaining('--env') },
      { file: 'c.tf', line: 3, item: `${HOST}/acme/nothing latest` },
      ...notCovered,
      { file: `${HOST}/acme/net/aws 1.0.0 //a.tf`, line: 1 },
      { file: `${HOST}/acme/net/aws 1.0.0 //c.tf`, line: 2 },
    ])
    const restarted = createWarm({ store: parts.store })
    await restarted.jobs.resumeAll()
    expect(restarted.jobs.get(job.id).coverage).toEqual(job.coverage)
  })

  it.each<[string, number, Partial<WarmRequest>]>([
    ['an optional root', 1, { configurationRoots: ['', 'sub'], checkout: { optional: ['sub'] } }],
    ['an optional file', 1, { configuration: { 'link.tf': call('./sub') }, checkout: { optional: ['link.tf'] } }],
    ['a test', 1, { configuration: { 'a.tftest.hcl': 'run "a" {\n  module {\n    source = "./sub"\n  }\n}\n' } }],
    [
      'a required root too',
      0,
      {
        configuration: { 'z/main.tf': needs('nothing') },
        configurationRoots: ['sub', 'z'],
        checkout: { optional: ['sub'] },
      },
    ],
    [
      'the request too',
      0,
      {
        providers: [{ source: 'acme/nothing', version: 'latest' }],
        configurationRoots: ['sub'],
        checkout: { optional: ['sub'] },
      },
    ],
  ])('counts a failure that %s needs as %i optional', async (_, optionalFailures, wanted) => {
    const request = {
      ...wanted,
      configuration: { 'main.tf': '', 'sub/main.tf': needs('nothing'), ...wanted.configuration },
    }
    const { job } = await warmed(createWarm(), request)
    expect(job).toMatchObject({ outcomes: { notPublished: 1 }, coverage: { optionalFailures } })
    expect((await planned(createWarm(), request)).plan.coverage).toEqual(job.coverage)
  })
})

it('the lock file of an optional root does not fail a package that a required root needs, but is reported', async () => {
  const parts = createWarm()
  await parts.providersUpstream.publish('acme/widget', '1.0.0')
  const lock = `provider "${HOST}/acme/widget" {\n  version = "1.0.0"\n  hashes = ["zh:${'0'.repeat(64)}"]\n}\n`
  const { job } = await warmed(parts, {
    configuration: { 'main.tf': needs('widget'), 'old/.terraform.lock.hcl': lock },
    configurationRoots: ['', 'old'],
    checkout: { optional: ['old'] },
  })
  const gap = { file: 'old/.terraform.lock.hcl', reason: expect.stringContaining('CHECKSUM_MISMATCH') }
  expect(job).toMatchObject({ outcomes: { done: 1, failed: 0 }, coverage: { notCovered: [gap] } })
})

it('a registry module is read with the arguments of each call', async () => {
  const parts = createWarm()
  const inner = call(`${HOST}/acme/base/aws`, 'version = var.v')
  parts.modulesUpstream.publish('acme/net/aws', '1.0.0', {
    'main.tf': `variable "v" {\n  default = "1.0.0"\n}\n${inner}`,
  })
  for (const version of ['1.0.0', '2.0.0', '3.0.0'])
    parts.modulesUpstream.publish('acme/base/aws', version, { 'main.tf': '' })
  const main = call(`${HOST}/acme/net/aws`) + call(`${HOST}/acme/net/aws`, 'v = "2.0.0"').replace('"m"', '"n"')
  const { outcomes } = await warmed(parts, { configuration: { 'main.tf': main } })
  expect(Object.keys(outcomes).sort()).toEqual(
    ['base/aws 1.0.0', 'base/aws 2.0.0', 'net/aws 1.0.0'].map((each) => `${HOST}/acme/${each}`),
  )
})

describe('both clients', () => {
  const text = 'provider "widget" {}'

  it.each<[string, Partial<WarmRequest>]>([
    ['a .tofu file has a twin', { configuration: { 'a.tf': text, 'a.tofu': text } }],
    [
      'another root is for OpenTofu',
      { configuration: { 'a/a.tf': text, 'b/b.tofu': '' }, configurationRoots: ['a', 'b'] },
    ],
    ['nothing shows which one Terragrunt runs', { configuration: { 'a.tf': text, 'terragrunt.hcl': '' } }],
    [
      'TG_TF_PATH names the one that did not write the lock file',
      {
        configuration: {
          'a.tf': text,
          'terragrunt.hcl': '',
          '.terraform.lock.hcl': 'provider "registry.terraform.io/hashicorp/widget" { version = "1.0.0" }',
        },
        checkout: { environment: { TG_TF_PATH: '/bin/tofu' } },
      },
    ],
    ['both are named for a configuration', { configuration: { 'a.tf': text }, clients: ['terraform', 'tofu'] }],
    [
      'both are named for a provider',
      { providers: [{ source: 'hashicorp/widget', version: 'latest' }], clients: ['terraform', 'tofu'] },
    ],
  ])('are served if %s', async (_, wanted) => {
    const parts = createWarm({ view: { id: 'all', allowsOrigin: () => true } })
    const providers = ['registry.opentofu.org', 'registry.terraform.io'].map((host) => `${host}/hashicorp/widget`)
    for (const provider of providers) await parts.providersUpstream.publish(provider, '1.0.0')
    const { outcomes } = await warmed(parts, wanted)
    expect(outcomes).toEqual(Object.fromEntries(providers.map((provider) => [`${provider} 1.0.0 linux_amd64`, 'done'])))
  })
})

it('the units of a Terragrunt stack choose their provider versions separately', async () => {
  const parts = createWarm()
  for (const version of ['1.0.0', '2.0.0']) await parts.providersUpstream.publish('acme/widget', version)
  const configuration = {
    'terragrunt.stack.hcl': ['a', 'b']
      .map((name) => `unit "${name}" {\nsource = "./${name}"\npath = "${name}"\n}\n`)
      .join(''),
    'a/main.tf': needs('widget'),
    'b/main.tf': `${needs('widget')}provider "widget" { version = "< 2" }`,
  }
  const { outcomes } = await warmed(parts, { configuration, client: 'terraform' })
  expect(outcomes).toEqual({
    [`${HOST}/acme/widget 1.0.0 linux_amd64`]: 'done',
    [`${HOST}/acme/widget 2.0.0 linux_amd64`]: 'done',
  })
})

describe('a lock file that Terraform wrote', () => {
  const [TERRAFORM, TOFU] = ['registry.terraform.io', 'registry.opentofu.org']
  const lock = (provider: string, version = '1.0.0', hashes = '') =>
    `provider "${provider}" {\n  version = "${version}"\n  ${hashes}\n}\n`
  const root = (source: string, text: string): Partial<WarmRequest> => ({
    configuration: {
      'main.tf': `terraform {\n  required_providers {\n    a = { source = "${source}" }\n  }\n}\n`,
      '.terraform.lock.hcl': text,
    },
  })
  const written = lock(`${TERRAFORM}/hashicorp/a`)

  it.each<[string, Partial<WarmRequest>, string[]]>([
    [
      'keeps hashicorp/* at its version, without its hashes',
      root('hashicorp/a', lock(`${TERRAFORM}/hashicorp/a`, '1.0.0', `hashes = ["zh:${'0'.repeat(64)}"]`)),
      [`${TOFU}/hashicorp/a 1.0.0`],
    ],
    ['does not lock other namespaces', root('acme/a', lock(`${TERRAFORM}/acme/a`)), [`${TOFU}/acme/a 2.0.0`]],
    [
      'yields to an entry of OpenTofu',
      root('hashicorp/a', written + lock(`${TOFU}/hashicorp/a`, '2.0.0')),
      [`${TOFU}/hashicorp/a 2.0.0`],
    ],
    [
      'counts as it is for a source with that host',
      root(`${TERRAFORM}/hashicorp/a`, written),
      [`${TERRAFORM}/hashicorp/a 1.0.0`],
    ],
    [
      'counts for both registries on its own',
      { lockFiles: [written] },
      [TOFU, TERRAFORM].map((host) => `${host}/hashicorp/a 1.0.0`),
    ],
    [
      'counts for both registries if Terraform is named too',
      { ...root('hashicorp/a', written), clients: ['terraform'] },
      [TOFU, TERRAFORM].map((host) => `${host}/hashicorp/a 1.0.0`),
    ],
  ])('for OpenTofu %s', async (_, wanted, releases) => {
    const parts = createWarm({ view: { id: 'all', allowsOrigin: () => true } })
    for (const provider of [TERRAFORM, TOFU].flatMap((host) => [`${host}/hashicorp/a`, `${host}/acme/a`]))
      for (const version of ['1.0.0', '2.0.0']) await parts.providersUpstream.publish(provider, version)
    const { outcomes } = await warmed(parts, { ...wanted, client: 'tofu' })
    expect(outcomes).toEqual(Object.fromEntries(releases.map((release) => [`${release} linux_amd64`, 'done'])))
  })

  it.each([
    ['acme/a', 0],
    ['hashicorp/a', 1],
  ])('with an entry that the registry of OpenTofu lacks, code that requires %s has %i gaps', async (source, gaps) => {
    const parts = createWarm({ view: { id: 'all', allowsOrigin: () => true } })
    await parts.providersUpstream.publish(`${TOFU}/acme/a`, '1.0.0')
    const { job } = await warmed(parts, { ...root(source, written), client: 'tofu' })
    expect(job.coverage).toMatchObject({ notCoveredCount: gaps, optionalFailures: 1 - gaps })
  })

  it('is reported on its own for the providers whose versions OpenTofu chooses again', async () => {
    const lockFiles = [written + lock(`${TERRAFORM}/acme/a`)]
    const parts = createWarm({ view: { id: 'all', allowsOrigin: () => true } })
    for (const provider of [`${TERRAFORM}/acme/a`, `${TERRAFORM}/hashicorp/a`, `${TOFU}/hashicorp/a`])
      await parts.providersUpstream.publish(provider, '1.0.0')
    const { job } = await warmed(parts, { lockFiles, client: 'tofu' })
    expect(job.coverage?.notCovered).toMatchObject([{ line: 5, reason: expect.stringContaining('OpenTofu ignores') }])
  })
})

it('a registry module that calls itself is reported', async () => {
  const parts = createWarm()
  const configuration = { 'main.tf': call(`${HOST}/acme/net/aws`) }
  parts.modulesUpstream.publish('acme/net/aws', '1.0.0', configuration)
  const { job } = await warmed(parts, { configuration })
  expect(job.coverage?.notCovered).toMatchObject([{ reason: expect.stringContaining('leads back') }])
})

describe('a locked provider', () => {
  const lock = { '.terraform.lock.hcl': `provider "${HOST}/acme/widget" {\n  version = "1.0.0"\n}\n` }
  const warmBoth = async (files: Record<string, string>, environment = {}) => {
    const parts = createWarm()
    for (const version of ['1.0.0', '2.0.0']) await parts.providersUpstream.publish('acme/widget', version)
    const configuration = { 'main.tf': needs('widget'), ...lock, ...files }
    const { job, outcomes } = await warmed(parts, { configuration, checkout: { environment }, client: 'terraform' })
    expect(Object.values(outcomes)).toEqual(['done', 'done'])
    return job.coverage?.notCovered
  }
  const extra = 'extra_arguments "u" {\ncommands = ["init"]\nenv_vars = { TF_CLI_ARGS = "-upgrade" }\n}'

  it.each([
    ['the environment', {}, { TF_CLI_ARGS_init: '-no-color -upgrade' }],
    ['the environment of a unit', { 'terragrunt.hcl': '' }, { TF_CLI_ARGS: '-upgrade' }],
    ['env_vars', { 'terragrunt.hcl': `terraform {\n${extra}\n}\n` }, {}],
  ])('is fetched in its newest version too with -upgrade in %s', async (_, files, environment) => {
    expect(await warmBoth(files, environment)).toEqual([])
  })

  it('is reported if it contradicts a constraint, unless init upgrades', async () => {
    const files = { 'more.tf': 'provider "widget" { version = ">= 2" }' }
    const gap = { file: '.terraform.lock.hcl', line: 1, reason: expect.stringContaining('requires >= 2') }
    expect(await warmBoth(files)).toMatchObject([gap])
    expect(await warmBoth(files, { TF_CLI_ARGS: '-upgrade' })).toEqual([])
  })
})

it.each([
  [false, [{ file: 'terragrunt.hcl', line: 2, reason: expect.stringContaining('bypasses the mirror') }]],
  [true, []],
])('a tfr:// source with a host is fetched, and reported unless that is the mirror: %s', async (isOwn, notCovered) => {
  const parts = createWarm({ isOwnHost: (host) => isOwn && host === HOST })
  parts.modulesUpstream.publish('acme/net/aws', '1.0.0', { 'main.tf': '' })
  const configuration = { 'terragrunt.hcl': `terraform {\n  source = "tfr://${HOST}/acme/net/aws?version=1.0.0"\n}\n` }
  const { job } = await warmed(parts, { configuration })
  expect(job).toMatchObject({ outcomes: { done: 1, failed: 0 }, coverage: { notCovered } })
})
