import { describe, expect, it } from 'vitest'
import type { WarmJobRequest } from '../../../../src/server/operations/warm/warm-request.ts'
import { createWarmFixture, runWarmDryRun, runWarmJob } from './warm-fixture.ts'

const HOST = 'registry.example.test'
const callModule = (source: string, more = '') => `module "m" {\n  source = "${source}"\n  ${more}\n}\n`
const callLibrary = (source: string) => callModule(source).replace('module', 'symbols')
const requireProvider = (type: string) =>
  `terraform {\n  required_providers {\n    ${type} = { source = "${HOST}/acme/${type}" }\n  }\n}\n`

describe('the coverage report', () => {
  it('reports each uncovered dependency with file, line, reason and remedy, also after a restart', async () => {
    const parts = createWarmFixture()
    await parts.providersUpstream.publish('acme/widget', '1.0.0')
    parts.modulesUpstream.publish('acme/net/aws', '1.0.0', {
      'a.tf': 'oops',
      'b.tf': requireProvider('widget'),
      'c.tf': callModule('./gone'),
    })
    const configuration = {
      'a.tf': callModule(`${HOST}/acme/net/aws`),
      'b.tf': callModule('a/b/c', 'version = var.v').replace('"m"', '"n"'),
      'c.tf': requireProvider('nothing'),
    }
    const notCovered = [{ file: 'link.tf', reason: 'not read', remedy: 'Fix it.' }]
    const { job, outcomes } = await runWarmJob(parts, { configuration, checkout: { notCovered } })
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
    const restarted = createWarmFixture({ store: parts.store })
    await restarted.jobs.resumeAll()
    expect(restarted.jobs.get(job.id).coverage).toEqual(job.coverage)
  })

  it('an unknown block with a source is only a warning, also in a remote module', async () => {
    const parts = createWarmFixture()
    const novel = 'novel "a" {\n  source = "a/b/c"\n}\n'
    parts.modulesUpstream.publish('acme/net/aws', '1.0.0', { 'main.tf': novel })
    const configuration = { 'main.tf': novel + callModule(`${HOST}/acme/net/aws`) }
    const { job, outcomes } = await runWarmJob(parts, { configuration })
    expect(Object.values(outcomes)).toEqual(['done'])
    expect(job.coverage).toMatchObject({ notCovered: [], warnings: [{ line: 1 }, { line: 1 }] })
  })

  it.each<Partial<WarmJobRequest>>([
    { configuration: { 'main.tf': callLibrary(`${HOST}/acme/outer/any`) } },
    { modules: [{ source: `${HOST}/acme/outer/any`, version: 'latest' }] },
  ])('covers a symbol library and the libraries that it uses, without their modules: %j', async (request) => {
    const parts = createWarmFixture()
    parts.modulesUpstream.publish('acme/outer/any', '1.0.0', { 'a.sym.hcl': callLibrary(`${HOST}/acme/inner/any`) })
    parts.modulesUpstream.publish('acme/inner/any', '1.0.0', { 'a.sym.hcl': '', 'main.tf': requireProvider('nothing') })
    const { job, outcomes } = await runWarmJob(parts, request)
    expect(outcomes).toEqual({ [`${HOST}/acme/outer/any 1.0.0`]: 'done', [`${HOST}/acme/inner/any 1.0.0`]: 'done' })
    expect(job.coverage?.notCovered).toEqual([])
  })

  it('a missing local library is not covered, and fails no item', async () => {
    const { job, outcomes } = await runWarmJob(createWarmFixture(), { configuration: { 'a.tf': callLibrary('./lib') } })
    expect(outcomes).toEqual({})
    expect(job.coverage?.notCovered).toMatchObject([{ file: 'a.tf', remedy: expect.stringContaining('submodule') }])
    expect(job.coverage?.warnings).toBeUndefined()
  })

  it('the remedy for a missing platform is about the platform, and for a missing provider about the address', async () => {
    const parts = createWarmFixture()
    await parts.providersUpstream.publish('acme/widget', '1.0.0')
    const configuration = { 'a.tf': requireProvider('widget'), 'b.tf': requireProvider('nothing') }
    const { job } = await runWarmJob(parts, { configuration, platforms: ['plan9_amd64'] })
    expect(job.coverage?.notCovered.map(({ remedy }) => remedy.match(/platform|address/)?.[0])).toEqual([
      'platform',
      'address',
    ])
  })

  it.each<[string, number, Partial<WarmJobRequest>]>([
    ['an optional root', 1, { configurationRoots: ['', 'sub'], checkout: { optional: ['sub'] } }],
    ['an optional file', 1, { configuration: { 'link.tf': callModule('./sub') }, checkout: { optional: ['link.tf'] } }],
    ['a test', 1, { configuration: { 'a.tftest.hcl': 'run "a" {\n  module {\n    source = "./sub"\n  }\n}\n' } }],
    [
      'a required root too',
      0,
      {
        configuration: { 'z/main.tf': requireProvider('nothing') },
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
  ])('a failed item that is needed by %s gives optionalFailures = %i', async (_, optionalFailures, wanted) => {
    const request = {
      ...wanted,
      configuration: { 'main.tf': '', 'sub/main.tf': requireProvider('nothing'), ...wanted.configuration },
    }
    const { job } = await runWarmJob(createWarmFixture(), request)
    expect(job).toMatchObject({ outcomes: { notPublished: 1 }, coverage: { optionalFailures } })
    expect((await runWarmDryRun(createWarmFixture(), request)).plan.coverage).toEqual(job.coverage)
  })
})

it('a lock file mismatch in an optional root is reported, but does not fail a required package', async () => {
  const parts = createWarmFixture()
  await parts.providersUpstream.publish('acme/widget', '1.0.0')
  const lock = `provider "${HOST}/acme/widget" {\n  version = "1.0.0"\n  hashes = ["zh:${'0'.repeat(64)}"]\n}\n`
  const { job } = await runWarmJob(parts, {
    configuration: { 'main.tf': requireProvider('widget'), 'old/.terraform.lock.hcl': lock },
    configurationRoots: ['', 'old'],
    checkout: { optional: ['old'] },
  })
  const gap = { file: 'old/.terraform.lock.hcl', reason: expect.stringContaining('CHECKSUM_MISMATCH') }
  expect(job).toMatchObject({ outcomes: { done: 1, failed: 0 }, coverage: { notCovered: [gap] } })
})

it('a lock file entry that cannot be cached fails the job, with the advice to remove it if it is unused', async () => {
  const parts = createWarmFixture()
  await parts.providersUpstream.publish('acme/widget', '1.0.0')
  const lock = (source: string, version: string) => `provider "${source}" {\n  version = "${version}"\n}\n`
  const entries = [lock(`${HOST}/acme/widget`, '9.0.0'), lock(`${HOST}/acme/gone`, '1.0.0')]
  const configuration = { 'main.tf': requireProvider('nothing'), '.terraform.lock.hcl': entries.join('') }
  const { job } = await runWarmJob(parts, { configuration })
  const advised = { file: '.terraform.lock.hcl', remedy: expect.stringContaining('remove it from the lock file') }
  const unlocked = { file: 'main.tf', remedy: expect.not.stringContaining('lock file') }
  expect(job).toMatchObject({ succeeded: false, coverage: { notCovered: [advised, advised, unlocked] } })
})

it('a registry module is read with the arguments of each call', async () => {
  const parts = createWarmFixture()
  const inner = callModule(`${HOST}/acme/base/aws`, 'version = var.v')
  parts.modulesUpstream.publish('acme/net/aws', '1.0.0', {
    'main.tf': `variable "v" {\n  default = "1.0.0"\n}\n${inner}`,
  })
  for (const version of ['1.0.0', '2.0.0', '3.0.0'])
    parts.modulesUpstream.publish('acme/base/aws', version, { 'main.tf': '' })
  const main =
    callModule(`${HOST}/acme/net/aws`) + callModule(`${HOST}/acme/net/aws`, 'v = "2.0.0"').replace('"m"', '"n"')
  const { outcomes } = await runWarmJob(parts, { configuration: { 'main.tf': main } })
  expect(Object.keys(outcomes).sort()).toEqual(
    ['base/aws 1.0.0', 'base/aws 2.0.0', 'net/aws 1.0.0'].map((each) => `${HOST}/acme/${each}`),
  )
})

describe('warming for both Terraform and OpenTofu', () => {
  const text = 'provider "widget" {}'

  it.each<[string, Partial<WarmJobRequest>]>([
    ['a .tofu file has a .tf file of the same name', { configuration: { 'a.tf': text, 'a.tofu': text } }],
    [
      'another root is for OpenTofu',
      { configuration: { 'a/a.tf': text, 'b/b.tofu': '' }, configurationRoots: ['a', 'b'] },
    ],
    ['it is unknown which client Terragrunt runs', { configuration: { 'a.tf': text, 'terragrunt.hcl': '' } }],
    [
      'TG_TF_PATH names the client that did not write the lock file',
      {
        configuration: {
          'a.tf': text,
          'terragrunt.hcl': '',
          '.terraform.lock.hcl': 'provider "registry.terraform.io/hashicorp/widget" { version = "1.0.0" }',
        },
        checkout: { environment: { TG_TF_PATH: '/bin/tofu' } },
      },
    ],
    ['both clients are named for a configuration', { configuration: { 'a.tf': text }, clients: ['terraform', 'tofu'] }],
    [
      'both clients are named for a provider',
      { providers: [{ source: 'hashicorp/widget', version: 'latest' }], clients: ['terraform', 'tofu'] },
    ],
  ])('warms the providers of both registries if %s', async (_, wanted) => {
    const parts = createWarmFixture({ view: { id: 'all', allowsOrigin: () => true } })
    const providers = ['registry.opentofu.org', 'registry.terraform.io'].map((host) => `${host}/hashicorp/widget`)
    for (const provider of providers) await parts.providersUpstream.publish(provider, '1.0.0')
    const { outcomes } = await runWarmJob(parts, wanted)
    expect(outcomes).toEqual(Object.fromEntries(providers.map((provider) => [`${provider} 1.0.0 linux_amd64`, 'done'])))
  })
})

it('the units of a Terragrunt stack choose their provider versions separately', async () => {
  const parts = createWarmFixture()
  for (const version of ['1.0.0', '2.0.0']) await parts.providersUpstream.publish('acme/widget', version)
  const configuration = {
    'terragrunt.stack.hcl': ['a', 'b']
      .map((name) => `unit "${name}" {\nsource = "./${name}"\npath = "${name}"\n}\n`)
      .join(''),
    'a/main.tf': requireProvider('widget'),
    'b/main.tf': `${requireProvider('widget')}provider "widget" { version = "< 2" }`,
  }
  const { outcomes } = await runWarmJob(parts, { configuration, client: 'terraform' })
  expect(outcomes).toEqual({
    [`${HOST}/acme/widget 1.0.0 linux_amd64`]: 'done',
    [`${HOST}/acme/widget 2.0.0 linux_amd64`]: 'done',
  })
})

describe('a lock file that Terraform wrote', () => {
  const [TERRAFORM, TOFU] = ['registry.terraform.io', 'registry.opentofu.org']
  const lock = (provider: string, version = '1.0.0', hashes = '') =>
    `provider "${provider}" {\n  version = "${version}"\n  ${hashes}\n}\n`
  const root = (source: string, text: string): Partial<WarmJobRequest> => ({
    configuration: {
      'main.tf': `terraform {\n  required_providers {\n    a = { source = "${source}" }\n  }\n}\n`,
      '.terraform.lock.hcl': text,
    },
  })
  const written = lock(`${TERRAFORM}/hashicorp/a`)

  it.each<[string, Partial<WarmJobRequest>, string[]]>([
    [
      'keeps hashicorp/* at its version, without its hashes',
      root('hashicorp/a', lock(`${TERRAFORM}/hashicorp/a`, '1.0.0', `hashes = ["zh:${'0'.repeat(64)}"]`)),
      [`${TOFU}/hashicorp/a 1.0.0`],
    ],
    ['does not lock other namespaces', root('acme/a', lock(`${TERRAFORM}/acme/a`)), [`${TOFU}/acme/a 2.0.0`]],
    [
      'gives precedence to an OpenTofu entry',
      root('hashicorp/a', written + lock(`${TOFU}/hashicorp/a`, '2.0.0')),
      [`${TOFU}/hashicorp/a 2.0.0`],
    ],
    [
      'applies unchanged to a source that names the Terraform registry',
      root(`${TERRAFORM}/hashicorp/a`, written),
      [`${TERRAFORM}/hashicorp/a 1.0.0`],
    ],
    [
      'applies to both registries if sent without a configuration',
      { lockFiles: [written] },
      [TOFU, TERRAFORM].map((host) => `${host}/hashicorp/a 1.0.0`),
    ],
    [
      'applies to both registries if Terraform is named too',
      { ...root('hashicorp/a', written), clients: ['terraform'] },
      [TOFU, TERRAFORM].map((host) => `${host}/hashicorp/a 1.0.0`),
    ],
  ])('when warming for OpenTofu, a Terraform lock file %s', async (_, wanted, releases) => {
    const parts = createWarmFixture({ view: { id: 'all', allowsOrigin: () => true } })
    for (const provider of [TERRAFORM, TOFU].flatMap((host) => [`${host}/hashicorp/a`, `${host}/acme/a`]))
      for (const version of ['1.0.0', '2.0.0']) await parts.providersUpstream.publish(provider, version)
    const { outcomes } = await runWarmJob(parts, { ...wanted, client: 'tofu' })
    expect(outcomes).toEqual(Object.fromEntries(releases.map((release) => [`${release} linux_amd64`, 'done'])))
  })

  it.each([
    ['acme/a', 0],
    ['hashicorp/a', 1],
  ])('if the OpenTofu registry lacks a locked provider, code that requires %s has %i gaps', async (source, gaps) => {
    const parts = createWarmFixture({ view: { id: 'all', allowsOrigin: () => true } })
    await parts.providersUpstream.publish(`${TOFU}/acme/a`, '1.0.0')
    const { job } = await runWarmJob(parts, { ...root(source, written), client: 'tofu' })
    expect(job.coverage).toMatchObject({ notCoveredCount: gaps, optionalFailures: 1 - gaps })
  })

  it('reports the entries of a standalone lock file that OpenTofu ignores', async () => {
    const lockFiles = [written + lock(`${TERRAFORM}/acme/a`)]
    const parts = createWarmFixture({ view: { id: 'all', allowsOrigin: () => true } })
    for (const provider of [`${TERRAFORM}/acme/a`, `${TERRAFORM}/hashicorp/a`, `${TOFU}/hashicorp/a`])
      await parts.providersUpstream.publish(provider, '1.0.0')
    const { job } = await runWarmJob(parts, { lockFiles, client: 'tofu' })
    expect(job.coverage?.notCovered).toMatchObject([{ line: 5, reason: expect.stringContaining('OpenTofu ignores') }])
  })
})

it('a registry module that calls itself is reported', async () => {
  const parts = createWarmFixture()
  const configuration = { 'main.tf': callModule(`${HOST}/acme/net/aws`) }
  parts.modulesUpstream.publish('acme/net/aws', '1.0.0', configuration)
  const { job } = await runWarmJob(parts, { configuration })
  expect(job.coverage?.notCovered).toMatchObject([{ reason: expect.stringContaining('leads back') }])
})

describe('a locked provider', () => {
  const lock = { '.terraform.lock.hcl': `provider "${HOST}/acme/widget" {\n  version = "1.0.0"\n}\n` }
  const warmBoth = async (files: Record<string, string>, environment = {}) => {
    const parts = createWarmFixture()
    for (const version of ['1.0.0', '2.0.0']) await parts.providersUpstream.publish('acme/widget', version)
    const configuration = { 'main.tf': requireProvider('widget'), ...lock, ...files }
    const { job, outcomes } = await runWarmJob(parts, { configuration, checkout: { environment }, client: 'terraform' })
    expect(Object.values(outcomes)).toEqual(['done', 'done'])
    return job.coverage?.notCovered
  }
  const extra = 'extra_arguments "u" {\ncommands = ["init"]\nenv_vars = { TF_CLI_ARGS = "-upgrade" }\n}'

  it.each([
    ['the environment', {}, { TF_CLI_ARGS_init: '-no-color -upgrade' }],
    ['the environment of a unit', { 'terragrunt.hcl': '' }, { TF_CLI_ARGS: '-upgrade' }],
    ['env_vars', { 'terragrunt.hcl': `terraform {\n${extra}\n}\n` }, {}],
  ])('also fetches the newest version of a locked provider if -upgrade is set in %s', async (_, files, environment) => {
    expect(await warmBoth(files, environment)).toEqual([])
  })

  it('reports a locked version that violates a constraint, unless init uses -upgrade', async () => {
    const files = { 'more.tf': 'provider "widget" { version = ">= 2" }' }
    const gap = { file: '.terraform.lock.hcl', line: 1, reason: expect.stringContaining('requires >= 2') }
    expect(await warmBoth(files)).toMatchObject([gap])
    expect(await warmBoth(files, { TF_CLI_ARGS: '-upgrade' })).toEqual([])
  })
})

it.each([
  [false, [{ file: 'terragrunt.hcl', line: 2, reason: expect.stringContaining('bypasses the mirror') }]],
  [true, []],
])(
  'fetches a tfr:// source, and reports a bypass unless its host is the mirror (own host: %s)',
  async (isOwn, notCovered) => {
    const parts = createWarmFixture({ isOwnHost: (host) => isOwn && host === HOST })
    parts.modulesUpstream.publish('acme/net/aws', '1.0.0', { 'main.tf': '' })
    const configuration = {
      'terragrunt.hcl': `terraform {\n  source = "tfr://${HOST}/acme/net/aws?version=1.0.0"\n}\n`,
    }
    const { job } = await runWarmJob(parts, { configuration })
    expect(job).toMatchObject({ outcomes: { done: 1, failed: 0 }, coverage: { notCovered } })
  },
)
