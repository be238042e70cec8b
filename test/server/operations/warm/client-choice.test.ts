import { describe, expect, it } from 'vitest'
import { findJobFailure, findWarmPlanFailure } from '../../../../src/admin-api/job-failure.ts'
import { summarizeJob } from '../../../../src/server/operations/pin/job-summary.ts'
import type { WarmJobRequest } from '../../../../src/server/operations/warm/warm-request.ts'
import { originUnreachableError } from '../../mirror/scripted-upstream.ts'
import { createWarmFixture, runWarmDryRun, runWarmJob, type WarmFixture } from './warm-fixture.ts'

const HOST = 'registry.example.test'
const TERRAFORM = 'registry.terraform.io'
const TOFU = 'registry.opentofu.org'
const STRICT = { strict: true }

const serving = (...hosts: string[]) =>
  createWarmFixture({ view: { id: 'test', allowsOrigin: (host) => [HOST, ...hosts].includes(host) } })
const requireProvider = (source: string) =>
  `terraform {\n  required_providers {\n    p = { source = "${source}", version = "1.0.0" }\n  }\n}\n`
const callModule = (source: string, version = '1.0.0') =>
  `module "m" {\n  source = "${source}"\n  version = "${version}"\n}\n`
const lock = (address: string) => `provider "${address}" {\n  version = "1.0.0"\n}\n`

/** Runs a strict job, and checks that a dry run and a pin set agree with its verdict. */
async function warmStrictly(parts: WarmFixture, request: Partial<WarmJobRequest>) {
  const { job, items, outcomes } = await runWarmJob(parts, { ...request, ...STRICT })
  const succeeded = findJobFailure(job) === undefined
  const { plan } = await runWarmDryRun(parts, request)
  expect(findWarmPlanFailure(plan, STRICT) === undefined).toBe(succeeded)
  expect(summarizeJob(job, items).replaces).toBe(succeeded)
  return { succeeded, outcomes, warnings: job.coverage?.warnings ?? [], notCovered: job.coverage?.notCovered }
}

describe('a second client that warm only guessed', () => {
  const unit = { 'terragrunt.hcl': '', 'main.tf': requireProvider('acme/widget') + callModule('acme/net/aws') }
  const namesOption = { remedy: expect.stringContaining('--for terraform') }

  async function publishAt(parts: WarmFixture, host: string) {
    parts.modulesUpstream.publish(`${host}/acme/net/aws`, '1.0.0', { 'main.tf': requireProvider('acme/nested') })
    await parts.providersUpstream.publish(`${host}/acme/nested`, '1.0.0')
    return await parts.providersUpstream.publish(`${host}/acme/widget`, '1.0.0')
  }

  it.each([
    [{ '.opentofu-version': '1.11.5' }, ['terraform', 'tofu']],
    [{ '.tool-versions': 'opentofu 1.11.5' }, ['terraform', 'tofu']],
    [{ '.tool-versions': 'terraform 1.15.5' }, ['terraform']],
    [{ '.opentofu-version': '1.11.5', 'a/.terraform.lock.hcl': lock(`${TERRAFORM}/acme/widget`) }, ['terraform']],
  ])('with %j, a root is fetched for %j', async (files, clients) => {
    const configuration = { ...files, 'a/main.tf': requireProvider('acme/widget') }
    const { job } = await runWarmJob(serving(TERRAFORM, TOFU), { configuration })
    expect(job.coverage?.roots).toEqual([{ path: 'a', clients }])
  })

  it.each([
    ['its registry does not publish', [TERRAFORM, TOFU]],
    ['the mirror does not serve', [TERRAFORM]],
  ])('what %s is a warning, unless the client is named or certain', async (_, hosts) => {
    const parts = serving(...hosts)
    await publishAt(parts, TERRAFORM)
    expect(await warmStrictly(parts, { configuration: unit })).toMatchObject({
      succeeded: true,
      warnings: [namesOption, namesOption],
    })
    const otherRoot = { ...unit, 'tf/main.tf': '', 'tofu/main.tofu': requireProvider('acme/widget') }
    const certain: Partial<WarmJobRequest>[] = [
      { configuration: unit, clients: ['terraform', 'tofu'] },
      { configuration: unit, providers: [{ source: `${TOFU}/acme/widget`, version: '1.0.0' }] },
      { configuration: otherRoot, configurationRoots: ['', 'tofu'], checkout: { optional: ['tofu'] } },
    ]
    for (const request of certain) expect(await warmStrictly(parts, request)).toMatchObject({ succeeded: false })
  })

  it('a missing version, platform or provider of a remote module is a warning too', async () => {
    const parts = serving(TERRAFORM, TOFU)
    await publishAt(parts, TERRAFORM)
    parts.modulesUpstream.publish(`${TOFU}/acme/net/aws`, '1.0.0', { 'main.tf': requireProvider('acme/nested') })
    await parts.providersUpstream.publish(`${TOFU}/acme/nested`, '0.9.0')
    await parts.providersUpstream.publish(`${TOFU}/acme/widget`, '1.0.0', { platforms: ['darwin_arm64'] })
    expect(await warmStrictly(parts, { configuration: unit })).toMatchObject({
      succeeded: true,
      warnings: [namesOption, namesOption],
    })
  })

  it('an outage of its registry fails, and names --for', async () => {
    const parts = serving(TERRAFORM, TOFU)
    await publishAt(parts, TERRAFORM)
    const widget = await publishAt(parts, TOFU)
    widget.beforeVersions = () => Promise.reject(originUnreachableError())
    expect(await warmStrictly(parts, { configuration: unit })).toMatchObject({
      succeeded: false,
      notCovered: [namesOption],
    })
  })

  it.each([
    ['both clients need', { 'terragrunt.hcl': '', 'main.tf': requireProvider('acme/typo') }],
    ['only the second client needs', { 'main.tofu': '', 'main.tf': requireProvider('acme/typo') }],
    [
      'has another host',
      { 'main.tofu': requireProvider('acme/widget'), 'main.tf': requireProvider(`${HOST}/acme/widget`) },
    ],
  ])('an item that no registry has fails if it is one that %s', async (_, configuration) => {
    const parts = serving(TERRAFORM, TOFU)
    await publishAt(parts, TOFU)
    expect(await warmStrictly(parts, { configuration })).toMatchObject({ succeeded: false })
  })
})

describe("without following modules, an entry from the other client's registry", () => {
  const request = (locks: string[], own = ''): Partial<WarmJobRequest> => ({
    client: 'tofu',
    followModules: false,
    configuration: {
      'main.tf': own + callModule(`${HOST}/acme/net/aws`),
      '.terraform.lock.hcl': locks.map(lock).join(''),
    },
  })
  const packageOf = (address: string) => `${address} 1.0.0 linux_amd64`
  const mixed = [`${TOFU}/acme/own`, `${TERRAFORM}/acme/widget`]

  async function withPublished(...providers: string[]) {
    const parts = serving(TERRAFORM, TOFU)
    parts.modulesUpstream.publish('acme/net/aws', '1.0.0', { 'main.tf': '' })
    for (const provider of providers) await parts.providersUpstream.publish(provider, '1.0.0')
    return parts
  }

  it('is fetched, because a remote module may name that registry', async () => {
    const fetched = await warmStrictly(await withPublished(...mixed), request(mixed))
    expect(fetched).toMatchObject({ succeeded: true, outcomes: { [packageOf(`${TERRAFORM}/acme/widget`)]: 'done' } })
    const { outcomes } = await warmStrictly(await withPublished(...mixed), { ...request(mixed), followModules: true })
    expect(outcomes).not.toHaveProperty([packageOf(`${TERRAFORM}/acme/widget`)])
  })

  it('is a warning if it does not exist, and fails in an outage', async () => {
    const parts = await withPublished(`${TOFU}/acme/own`)
    expect(await warmStrictly(parts, request(mixed))).toMatchObject({ succeeded: true, warnings: [{ line: 4 }] })
    const down = await withPublished(`${TOFU}/acme/own`)
    const widget = await down.providersUpstream.publish(`${TERRAFORM}/acme/widget`, '1.0.0')
    widget.platformFaults.set('linux_amd64', originUnreachableError())
    expect(await warmStrictly(down, request(mixed))).toMatchObject({ succeeded: false })
  })

  it.each([
    ['tofu', TERRAFORM],
    ['terraform', TOFU],
  ] as const)('is not covered if %s would choose a version by unread constraints', async (client, host) => {
    const parts = await withPublished(`${TERRAFORM}/acme/widget`, `${TOFU}/acme/widget`)
    const warm = (own = '') => warmStrictly(parts, { ...request([`${host}/acme/widget`], own), client })
    expect(await warm()).toMatchObject({
      succeeded: false,
      notCovered: [{ file: '.terraform.lock.hcl', remedy: expect.stringContaining('--no-follow-modules') }],
    })
    for (const source of ['acme/widget', `${host}/acme/widget`])
      expect(await warm(requireProvider(source))).toMatchObject({ succeeded: true })
  })

  it.each(['', requireProvider(`${TERRAFORM}/hashicorp/null`)])(
    'of hashicorp/* gives OpenTofu the same version from its own registry',
    async (own) => {
      const parts = await withPublished(`${TERRAFORM}/hashicorp/null`, `${TOFU}/hashicorp/null`)
      expect(await warmStrictly(parts, request([`${TERRAFORM}/hashicorp/null`], own))).toMatchObject({
        succeeded: true,
        outcomes: { [packageOf(`${TOFU}/hashicorp/null`)]: 'done' },
      })
    },
  )
})

describe('the builds of a module version', () => {
  const unit = (query: string, more = '') => ({
    'terragrunt.hcl': `terraform {\n  source = "tfr:///acme/net/aws${query}"\n${more}}\n`,
  })
  const block = (version: string) => ({ 'main.tf': callModule(`${HOST}/acme/net/aws`, version) })
  const named = (version: string) => ({ modules: [{ source: `${HOST}/acme/net/aws`, version }] })

  it.each<[string, Partial<WarmJobRequest>, string[]]>([
    ['a tfr:/// source gets the build that it names', { configuration: unit('?version=1.2.3%2Bb') }, ['1.2.3+b']],
    ['a tfr:/// source without a build gets none', { configuration: unit('?version=1.2.3') }, ['1.2.3']],
    ['a tfr:/// source gets no other build', { configuration: unit('?version=2.0.0') }, []],
    ['a tfr:/// source has no constraint', { configuration: unit('?version=>=1.0') }, []],
    ['a plus sign in a tfr:/// source is a space', { configuration: unit('?version=1.2.3+b') }, []],
    ["a unit's version attribute is a constraint", { configuration: unit('', 'version = ">= 1"\n') }, ['2.0.0+a']],
    ['a module block gets the first build', { configuration: block('1.2.3+b') }, ['1.2.3+a']],
    [
      'a unit and a module block each get their own',
      {
        configuration: { ...unit('?version=1.2.3%2Bb'), 'z/main.tf': block('1.2.3+b')['main.tf'] },
        configurationRoots: ['', 'z'],
      },
      ['1.2.3+a', '1.2.3+b'],
    ],
    ['a named module gets the build that it names', named('1.2.3+b'), ['1.2.3+b']],
    ['a named module gets another build if that one is not listed', named('2.0.0'), ['2.0.0+a']],
  ])('%s', async (_, request, versions) => {
    const parts = createWarmFixture()
    for (const version of ['1.2.3+a', '1.2.3+b', '1.2.3', '2.0.0+a'])
      parts.modulesUpstream.publish('acme/net/aws', version, { 'main.tf': `# ${version}` })
    const { succeeded, outcomes } = await warmStrictly(parts, { ...request, client: 'terraform' })
    const cached = Object.keys(outcomes).filter((item) => outcomes[item] === 'done')
    expect(cached.toSorted()).toEqual(versions.map((version) => `${HOST}/acme/net/aws ${version}`))
    expect(succeeded).toBe(versions.length > 0)
  })
})
