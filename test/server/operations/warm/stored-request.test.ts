import { describe, expect, test, vi } from 'vitest'
import { silentLog } from '../../../../src/base/log.ts'
import { PinSetStore } from '../../../../src/server/cache/pins/pin-set-store.ts'
import { PinSetOperations } from '../../../../src/server/operations/pin/pins.ts'
import { WarmJobRequest } from '../../../../src/server/operations/warm/warm-request.ts'
import { WITHHELD_TF_VAR_VALUE } from '../../../../src/terraform/hcl/withheld-tf-var.ts'
import { parseHostname } from '../../../../src/terraform/protocol/hostname.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'
import { STUB_PIN_SET_PARTS } from '../../stub-parts.ts'
import { waitForJobEnd } from '../jobs/jobs-fixture.ts'
import {
  buildWarmJobRequest,
  createWarmFixture,
  runWarmJob,
  type WarmFixture,
  type WarmFixtureOptions,
} from './warm-fixture.ts'

type Posted = Partial<WarmJobRequest>

const HOST = 'registry.example.test'
const SECRET = 'hunter2'
const NET = `${HOST}/acme/net/aws`
const OUTER = `${HOST}/acme/outer/aws`
const callNet = (version: string) => `module "net" {\n  source = "${NET}"\n  version = ${version}\n}\n`
const VARIABLE = 'variable "release" {\n  default = "1.0.0"\n}\n'
/** The root needs the value itself. */
const direct = (version = 'var.release') => VARIABLE + callNet(version)
/** Only the fetched module shows that the value is needed. */
const indirect = (version = 'var.release') =>
  `${VARIABLE}module "outer" {\n  source = "${OUTER}"\n  release = ${version}\n}\n`
const UNIT = `terraform {\n  source = "tfr:///acme/outer/aws?version=1.0.0"\n}\n`

function openFixture(options?: WarmFixtureOptions): WarmFixture {
  const fixture = createWarmFixture(options)
  for (const version of ['1.0.0', '2.0.0']) fixture.modulesUpstream.publish('acme/net/aws', version, { 'main.tf': '' })
  fixture.modulesUpstream.publish('acme/outer/aws', '1.0.0', { 'main.tf': direct() })
  return fixture
}

/** Stops the mirror before the job has fetched anything. `journal` is what it leaves behind. */
async function interrupt(posted: Posted, { withholds = true } = {}) {
  const { jobs, warm, store } = openFixture()
  const { withhold: _, ...storesAll } = warm.jobHandler
  const { id } = await jobs.start(withholds ? warm.jobHandler : storesAll, buildWarmJobRequest(posted))
  await jobs.close()
  await using journal = await store.journal(`jobs-${id}`)
  const entries = await Array.fromAsync(journal.read())
  const stored = WarmJobRequest.parse((entries[0] as { request: unknown }).request)
  const resume = async (options?: WarmFixtureOptions) => {
    const next = openFixture({ ...options, store })
    await next.jobs.resumeAll()
    const job = await waitForJobEnd(next.jobs, id)
    return { job, items: await next.jobs.itemsOf(id) }
  }
  return { journal: JSON.stringify(entries), stored, resume }
}

const inFiles = (files: Record<string, string>) => (main: string) => ({ configuration: { 'main.tf': main, ...files } })
const inEnvironment = (environment: Record<string, string>) => (main: string) => ({
  configuration: { 'main.tf': main },
  checkout: { environment },
})
const TFVARS = `release = "2.0.0"\npassword = "${SECRET}" # ${SECRET}\n`
const TFVARS_JSON = JSON.stringify({ release: '2.0.0', password: SECRET })

/** Each sets `release` to 2.0.0, beside a secret. */
const SETTINGS: [string, (main: string) => Posted, string?][] = [
  ['terraform.tfvars', inFiles({ 'terraform.tfvars': TFVARS })],
  ['terraform.tfvars.json', inFiles({ 'terraform.tfvars.json': TFVARS_JSON })],
  ['several auto files', inFiles({ 'a.auto.tfvars': `release = "${SECRET}"`, 'b.auto.tfvars.json': TFVARS_JSON })],
  ['a path that is not normalized', inFiles({ '.\\terraform.tfvars': TFVARS })],
  ['an object', inFiles({ 'terraform.tfvars': `app = { release = "2.0.0", key = "${SECRET}" }` }), 'var.app.release'],
  ['TF_VAR_…', inEnvironment({ TF_VAR_release: '2.0.0', TF_VAR_password: SECRET, AWS_SECRET_ACCESS_KEY: SECRET })],
  [
    'TF_CLI_ARGS',
    inEnvironment({
      TF_CLI_ARGS: `-var 'release= 2.0.0' -var=password=${SECRET}`,
      TF_CLI_ARGS_init: `-backend-config=token=${SECRET}`,
    }),
  ],
  [
    'a file that an expression reads',
    inFiles({ 'release.txt': '2.0.0', '.env': SECRET }),
    'try(file("release.txt"), "1.0.0")',
  ],
]

describe.each(SETTINGS)('a value in %s', (_, post, expression) => {
  test('is stored without the secrets beside it if the root needs it, and survives a restart', async () => {
    const { journal, resume } = await interrupt(post(direct(expression)))
    expect(journal).not.toContain(SECRET)
    expect(await resume()).toMatchObject({
      job: { succeeded: true, coverage: { notCovered: [] } },
      items: [{ item: `${NET} 2.0.0` }],
    })
  })

  test('reaches a remote module in the process that accepted the job', async () => {
    const { job, outcomes } = await runWarmJob(openFixture(), post(indirect(expression)))
    expect(job).toMatchObject({ succeeded: true, coverage: { notCovered: [] } })
    expect(outcomes).toEqual({ [`${OUTER} 1.0.0`]: 'done', [`${NET} 2.0.0`]: 'done' })
  })

  test('fails a resumed job if a remote module needs it, even without strict', async () => {
    const { journal, resume } = await interrupt(post(indirect(expression)))
    expect(journal).not.toContain(SECRET)
    const { job } = await resume()
    expect(job.succeeded).toBe(false)
    expect(job.coverage?.notCovered).toContainEqual(
      expect.objectContaining({ reason: expect.stringMatching(/resumed without .*(release|var\.app)/) }),
    )
    expect(JSON.stringify(job.coverage?.notCovered)).not.toMatch(/not sent| of \./)
  })
})

test.each([
  ['prod.tfvars', TFVARS],
  ['env/prod.tfvars.json', TFVARS_JSON],
  ['unused/terraform.tfvars', TFVARS],
  ['../terraform.tfvars', TFVARS],
  ['invalid.auto.tfvars', `password = "${SECRET}`],
  ['terramirror-redacted.auto.tfvars', TFVARS],
  ['secrets.hcl', TFVARS],
  ['terraform.tfstate', TFVARS_JSON],
  ['mise.toml', `[env]\nTOKEN = "${SECRET}"`],
  ['.config/mise/conf.d/invalid.toml', `TOKEN = "${SECRET}`],
  ['.miserc.toml', `token = "${SECRET}"`],
])('%s is stored without its secret, which a resumed job does not miss', async (path, text) => {
  const { journal, resume } = await interrupt({ configuration: { 'main.tf': indirect('"2.0.0"'), [path]: text } })
  expect(journal).not.toContain(SECRET)
  expect((await resume()).job).toMatchObject({ succeeded: true, outcomes: { done: 2 } })
})

test('a file for -var-file that sets a needed variable is not stored, and still fails a resumed job', async () => {
  const { journal, resume } = await interrupt(inFiles({ 'prod.tfvars': TFVARS })(direct()))
  expect(journal).not.toContain(SECRET)
  expect((await resume()).job).toMatchObject({ succeeded: false, coverage: { notCovered: [{ file: 'prod.tfvars' }] } })
})

test('a resumed job uses the default of a variable that no withheld file sets', async () => {
  const { resume } = await interrupt(inFiles({ 'terraform.tfvars': `password = "${SECRET}"` })(indirect()))
  expect((await resume()).job).toMatchObject({ succeeded: true, outcomes: { done: 2 } })
})

test('the stored copy keeps the values of each of several roots', async () => {
  const configuration = {
    'a/main.tf': direct(),
    'a/terraform.tfvars': TFVARS,
    'b/main.tf': direct(),
    'b/terraform.tfvars': TFVARS.replace('2.0.0', '1.0.0'),
  }
  const { journal, resume } = await interrupt({ configuration, configurationRoots: ['a', 'b'] })
  expect(journal).not.toContain(SECRET)
  expect((await resume()).job).toMatchObject({ succeeded: true, outcomes: { done: 2 } })
})

const CALL_BY_VARIABLE = 'variable "path" {\n  default = "../c"\n}\nmodule "m" {\n  source = var.path\n}\n'

test.each([
  ['a variable file', inFiles({ 'a/terraform.tfvars': `path = "../b"\npassword = "${SECRET}"` })],
  ['the environment', inEnvironment({ TF_VAR_path: '../b', TF_VAR_password: SECRET })],
])('a resumed job finds the same roots, even if they depend on %s', async (_, post) => {
  const { configuration, ...rest } = post('')
  const directories = { 'a/main.tf': CALL_BY_VARIABLE, 'b/main.tf': '', 'c/main.tf': '' }
  const { journal, resume } = await interrupt({ ...rest, configuration: { ...configuration, ...directories } })
  expect(journal).not.toContain(SECRET)
  const roots = ['.', 'a', 'c'].map((path) => ({ path }))
  expect((await resume()).job).toMatchObject({ succeeded: true, coverage: { roots } })
})

test('a resumed job reports a variable that the command withheld as the first run would', async () => {
  const environment = { TF_VAR_release: WITHHELD_TF_VAR_VALUE, TF_VAR_password: SECRET }
  const { resume } = await interrupt(inEnvironment(environment)(indirect()))
  expect((await resume()).job.coverage?.notCovered).toMatchObject([{ reason: expect.stringContaining('did not send') }])
})

test('the stored copy keeps pinned programs, and settings that decide what init installs', async () => {
  const { stored } = await interrupt({
    configuration: {
      'main.tf': '',
      'mise.toml': `[tools]\nterraform = "1.9.0"\n[env]\nTOKEN = "${SECRET}"`,
      '.terraform-version': '1.8.0',
    },
    checkout: { environment: { GIT_LFS_SKIP_SMUDGE: '1', TF_CLI_ARGS: '-no-color -upgrade -var-file a.tfvars' } },
  })
  expect(stored).toMatchObject({
    configuration: { 'mise.toml': 'tools.terraform = "1.9.0"\n', '.terraform-version': '1.8.0' },
    checkout: { environment: { GIT_LFS_SKIP_SMUDGE: '1', TF_CLI_ARGS: '-upgrade -var-file=a.tfvars' } },
  })
})

test('files that the command has redacted are stored as they are, and fail no resumed job', async () => {
  const configuration = {
    'main.tf': indirect(),
    'terraform.tfvars': '# stands for: a.auto.tfvars\nrelease = withheld\n',
    'prod.tfvars.redacted': 'release = "2.0.0"\n',
    'live/terragrunt.stack.hcl': '',
    'root.hcl': 'locals {}',
    '../account.hcl': 'locals {}',
  }
  const { stored, resume } = await interrupt({ configuration })
  expect(stored.configuration).toEqual(configuration)
  expect((await resume()).job).toMatchObject({ succeeded: true, coverage: { notCoveredCount: 1 } })
})

test.each<[string, Record<string, string>]>([
  ['a unit', { 'terragrunt.hcl': UNIT, 'terraform.tfvars': TFVARS }],
  [
    'a unit of a stack',
    {
      'terragrunt.stack.hcl': 'unit "a" {\n  source = "./unit"\n  path = "a"\n}\n',
      'unit/terragrunt.hcl': UNIT,
      'unit/terraform.tfvars': TFVARS,
    },
  ],
  [
    'a file that the inputs of a unit read',
    {
      'terragrunt.hcl': `${UNIT}inputs = read_terragrunt_config("env.hcl", { locals = {} }).locals`,
      'env.hcl': `locals {\n${TFVARS}}`,
    },
  ],
  [
    'a variable file that an expression reads as text',
    {
      'main.tf': direct('try(regex("[0-9.]{5}", file("terraform.tfvars")), "1.0.0")'),
      'terraform.tfvars': TFVARS,
    },
  ],
])('a job uses a value of %s, but fails without it after a restart', async (_, configuration) => {
  const posted = { configuration, client: 'terraform' } as const
  expect((await runWarmJob(openFixture(), posted)).outcomes).toHaveProperty([`${NET} 2.0.0`], 'done')
  const { journal, resume } = await interrupt(posted)
  expect(journal).not.toContain(SECRET)
  expect((await resume()).job.succeeded).toBe(false)
})

test('a resumed job that lacks a value only adds to its pin set, and marks it as failed', async () => {
  const { jobs, clock } = openFixture()
  const sets = await PinSetStore.open({ records: new MemoryRecordStore(), now: clock.now, log: silentLog() })
  const pinSets = new PinSetOperations({
    ...STUB_PIN_SET_PARTS,
    sets,
    inventory: { all: () => [], whenComplete: async () => undefined },
    jobs,
    readLockFile: async () => [],
    defaultHost: parseHostname(HOST),
  })
  await pinSets.put('ci', { items: [`${NET} 2.0.0`], lockFiles: [], jobs: [] })
  const posted = inFiles({ 'terraform.tfvars': TFVARS })(indirect())
  const { resume } = await interrupt({ ...posted, pin: 'ci' })
  const { job } = await resume({ pinSets })
  expect(sets.get('ci')).toMatchObject({ items: [`${NET} 2.0.0`, `${OUTER} 1.0.0`], failedJob: job.id })
})

test('a job that an earlier release stored whole resumes with all its values', async () => {
  const { resume } = await interrupt(inFiles({ 'terraform.tfvars': TFVARS })(indirect()), { withholds: false })
  expect((await resume()).job).toMatchObject({ succeeded: true, outcomes: { done: 2 } })
})

test('a request that cannot be scanned in time is stored without any of its values', async () => {
  const { warm } = openFixture()
  const request = buildWarmJobRequest(inFiles({ 'terraform.tfvars': TFVARS })(direct()))
  using _ = vi.spyOn(AbortSignal, 'timeout').mockReturnValueOnce(AbortSignal.abort())
  const { stored, withheld } = (await warm.jobHandler.withhold?.(request)) ?? {}
  expect(JSON.stringify(stored)).not.toMatch(/hunter2|2\.0\.0/)
  expect(stored && withheld?.restore(stored)).toEqual(request)
})
