import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { TempSourceDirectory } from '../../fixtures/temp-source-directory.ts'

const PLATFORMS = ['linux_amd64', 'darwin_arm64']

let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: PLATFORMS })
  for (const { source } of listProviders(`${REGISTRY_HOST}/denied`))
    origin.fault({ provider: source.slice(REGISTRY_HOST.length + 1) }, { status: 403 })
  mirror = await startMirror({ origin })
})
afterAll(async () => {
  for (const each of [mirror, origin]) await each[Symbol.asyncDispose]()
})

function listProviders(namespace: string) {
  return Array.from({ length: 12 }, (_, index) => ({ source: `${namespace}/p${index}`, version: `1.${index}.0` }))
}

type Provider = ReturnType<typeof listProviders>[number]

const requireProviders = (providers: readonly Provider[]) =>
  `terraform {\n  required_providers {\n${providers
    .map(({ source, version }, index) => `    p${index} = { source = "${source}", version = "${version}" }\n`)
    .join('')}  }\n}\n`
const lockProviders = (providers: readonly Provider[]) =>
  providers.map(({ source, version }) => `provider "${source}" {\n  version = "${version}"\n}\n`).join('')
const warm = (...args: string[]) =>
  runAdminCommand(mirror, 'warm', '--for=terraform', `--platform=${PLATFORMS.join(',')}`, ...args)
const count = (text: string, part: string) => text.split(part).length - 1

async function warmFiles(files: Record<string, string>, ...args: string[]) {
  await using directory = await TempSourceDirectory.create(files)
  return await warm(directory.path, ...args)
}

test('a registry that is not allowed is explained once, whatever the constraints are', async () => {
  const constraints = ['1.0.0', '~> 1.0', '>= 1, < 2', '>= 0']
  const providers = constraints.map((version, index) => ({ source: `one.example.test/acme/p${index}`, version }))
  const { stdout } = await warmFiles({ 'main.tf': requireProviders(providers) })
  expect(count(stdout, 'ORIGIN_NOT_ALLOWED'), stdout).toBe(1)
})

describe.each([
  ['a registry that is not allowed', 'one.example.test/acme', 'ORIGIN_NOT_ALLOWED'],
  ['a misspelled namespace', `${REGISTRY_HOST}/acne`, 'PROVIDER_NOT_FOUND'],
  ['a failing registry', `${REGISTRY_HOST}/denied`, 'UPSTREAM_STATUS'],
])('%s', (_, namespace, code) => {
  const providers = listProviders(namespace)

  test.each([
    ['named providers', () => warm(...providers.map(({ source, version }) => `${source}@${version}`))],
    ['a configuration', () => warmFiles({ 'main.tf': requireProviders(providers) })],
    ['a lock file', () => warmFiles({ '.terraform.lock.hcl': lockProviders(providers) })],
  ])('is explained once for %s, with a count and a few items', async (_, run) => {
    const { code: exitCode, stdout } = await run()
    expect([exitCode, count(stdout, code)], stdout).toEqual([1, 1])
    expect(stdout).toMatch(/\n {4}(?:11|23) more with the same cause:\n(?: {6}.*\/p\d+ .*\n){3} {6}and others: /)
  })
})

test('the same failure at two hosts is two causes, and jobs show gives the reason of every item', async () => {
  const providers = [...listProviders('one.example.test/acme'), ...listProviders('two.example.test/acme')]
  const { stdout } = await warmFiles({ 'main.tf': requireProviders(providers) })
  expect(count(stdout, '11 more with the same cause'), stdout).toBe(2)
  const [, id = ''] = /jobs show (\S+)/.exec(stdout) ?? []
  expect(count((await runAdminCommand(mirror, 'jobs', 'show', id)).stdout, 'Add the registry')).toBe(24)
})

test('an expression that many units repeat is explained once, and many syntax errors hide no other cause', async () => {
  const names = Array.from({ length: 25 }, (_, index) => `${index}`)
  const { stdout } = await warmFiles({
    ...Object.fromEntries(names.map((n) => [`a${n}/terragrunt.hcl`, 'terraform {\n  source = run_cmd("x")\n}\n'])),
    ...Object.fromEntries(names.map((n) => [`b${n}/main.tf`, `module "m${n}" {}\n`])),
    'z/main.tf': requireProviders(listProviders(`${REGISTRY_HOST}/denied`)),
  })
  expect([count(stdout, 'run_cmd'), count(stdout, 'UPSTREAM_STATUS')], stdout).toEqual([1, 1])
  expect(stdout).toMatch(/24 more with the same cause:\n {6}a1\/terragrunt\.hcl:2\n/)
  expect(stdout).toMatch(/\n {2}and 6 more: /)
})

test('a dry run lists every item, but repeats no explanation for them', async () => {
  const { code, stdout } = await warmFiles(
    { 'main.tf': requireProviders(listProviders('one.example.test/acme')) },
    '--dry-run',
  )
  expect([code, count(stdout, 'same cause as'), count(stdout, 'Add the registry')], stdout).toEqual([1, 11, 1])
  expect(stdout).toContain('unavailable: 12')
})

describe('the options that a failed warm names', () => {
  const WIDGET = requireProviders([{ source: `${REGISTRY_HOST}/acme/widget`, version: '1.0.0' }])
  const UNKNOWN = 'module "m" {\n  source = var.source\n}\n'
  const listOptions = (stdout: string) => stdout.match(/--exclude '.*'|--no-strict/g) ?? []

  test.each<[string, Record<string, string>, string[]]>([
    ['an example', { 'main.tf': WIDGET, 'ex/a/main.tf': UNKNOWN }, ["--exclude './ex/a'", '--no-strict']],
    ['one of two roots', { 'a/main.tf': WIDGET, 'b c/main.tf': UNKNOWN }, ["--exclude './b c'"]],
    ['the top root', { 'main.tf': UNKNOWN, 'ex/main.tf': WIDGET }, []],
    ['the only root', { 'a/main.tf': UNKNOWN }, []],
  ])('make it succeed if the gap is in %s', async (_, files, options) => {
    const failed = await warmFiles(files)
    expect([failed.code, listOptions(failed.stdout)]).toEqual([1, options])
    for (const option of options) expect((await warmFiles(files, option.replace(/ '(.*)'/, '=$1'))).code).toBe(0)
  })

  test('--no-strict removes nothing from a pin set, and says so', async () => {
    const old = `${REGISTRY_HOST}/acme/old 1.0.0`
    await requestAdmin(mirror, '/pins/prod', { method: 'PUT', body: { items: [old] } })
    const result = await warmFiles({ 'main.tf': WIDGET, 'ex/main.tf': UNKNOWN }, '--no-strict', '--pin=prod')
    expect(result).toMatchObject({ code: 0, stderr: expect.stringContaining('nothing was removed') })
    expect((await requestAdmin(mirror, '/pins/prod')).json.items).toContain(old)
  })
})
