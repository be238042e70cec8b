import fc from 'fast-check'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { WarmRequest } from '../../../src/admin-api/warm.ts'
import { scanDirectoryForWarm } from '../../../src/operator/warm/configuration-directory.ts'
import { splitSourceCredentials } from '../../../src/operator/warm/source-credentials.ts'
import { tempDirectoryWithFiles } from '../../server/in-house/in-house-fixture.ts'
import { createWarmFixture, runWarmJob } from '../../server/operations/warm/warm-fixture.ts'
import { expandInterpolationMarkers } from '../../terraform/hcl/scan-fixture.ts'

type Texts = Record<string, string>

const SECRET = 'hunter2'
const NET = 'registry.example.test/acme/net/aws'
const OUTER = 'registry.example.test/acme/outer/aws'
const RELEASE = 'variable "release" {\n  default = "1.0.0"\n}\n'
const callNet = (version: string) => `module "net" {\n  source = "${NET}"\n  version = ${version}\n}\n`
const callSource = (source: string) => `module "other" {\n  source = ${source}\n}\n`
const MAIN = RELEASE + callNet('var.release')
const SETTINGS = 'variable "settings" {\n  type = map(string)\n}\n'
const NOT_SENT = expect.stringMatching(/TF_VAR_\w+ is exported, but warm did not send its value/)

afterEach(() => vi.unstubAllEnvs())

async function send(files: Texts, exported: Texts, environment: Texts = {}) {
  for (const [name, value] of Object.entries({ TF_VAR_password: SECRET, OTHER_TOKEN: SECRET, ...exported }))
    vi.stubEnv(name, value)
  const directory = await tempDirectoryWithFiles(expandInterpolationMarkers(files))
  const sent = await scanDirectoryForWarm(directory, { recursive: true, exclude: [], environment })
  expect(WarmRequest.safeParse(sent).error).toBeUndefined()
  expect(JSON.stringify(sent)).not.toMatch(/hunter2/i)
  return sent
}

/** The versions of `NET` that a job fetches, and the reasons for what it does not cover. */
async function warm(...args: Parameters<typeof send>) {
  return await warmRequest(await send(...args))
}

async function warmRequest(request: Parameters<typeof runWarmJob>[1]) {
  const fixture = createWarmFixture()
  for (const version of ['1.0.0', '2.0.0', '3.0.0'])
    fixture.modulesUpstream.publish('acme/net/aws', version, { 'main.tf': '' })
  fixture.modulesUpstream.publish('acme/outer/aws', '1.0.0', { 'main.tf': MAIN })
  const { job, outcomes } = await runWarmJob(fixture, { ...request, client: 'tofu' })
  const versions = Object.keys(outcomes).flatMap((item) => (item.startsWith(NET) ? item.slice(NET.length + 1) : []))
  return { versions, gaps: job.coverage?.notCovered.map(({ reason }) => reason) }
}

describe('warm chooses the version that init chooses', () => {
  const unit = (text: string) => ({ 'main.tf': MAIN, 'terragrunt.hcl': text })
  const envVars = 'extra_arguments "a" {\n  commands = ["init"]\n  env_vars = { TF_VAR_release = "2.0.0" }\n}\n'
  const getEnv = { 'main.tf': MAIN, 'terragrunt.hcl': 'inputs = { release = get_env("TF_VAR_tag", "1.0.0") }' }
  const object = { 'main.tf': SETTINGS + callNet('var.settings.release') }

  test.each<[string, Texts, Texts, Texts?]>([
    ['an exported variable over the default', { 'main.tf': MAIN }, { TF_VAR_release: '2.0.0' }],
    ['an exported variable over inputs', unit('inputs = { release = "3.0.0" }'), { TF_VAR_release: '2.0.0' }],
    ['an exported variable for get_env', getEnv, { TF_VAR_tag: '2.0.0' }],
    ['an empty value', { 'main.tf': RELEASE + callNet('"2.0.0#{var.release}"') }, { TF_VAR_release: '' }],
    ['one member of an object', object, { TF_VAR_settings: `{ release = "2.0.0", key = "${SECRET}" }` }],
    ['a file over the variable', { 'main.tf': MAIN, 'a.auto.tfvars': 'release = "2.0.0"' }, { TF_VAR_release: SECRET }],
    ['env_vars over the variable', unit(`terraform {\n${envVars}}`), { TF_VAR_release: SECRET }],
    ['--env over the variable', { 'main.tf': MAIN }, { TF_VAR_release: SECRET }, { TF_VAR_release: '2.0.0' }],
    ['-var over the variable', { 'main.tf': MAIN }, { TF_VAR_release: SECRET }, { TF_CLI_ARGS: '-var release=2.0.0' }],
  ])('with %s, and sends no other value', async (_, files, exported, given = {}) => {
    expect(await warm(files, exported, given)).toEqual({ versions: ['2.0.0'], gaps: [] })
  })
})

describe('an exported variable that warm does not send', () => {
  const unit = (text: string) => ({ 'main.tf': MAIN, 'terragrunt.hcl': text })
  const FROM_ENV = unit('inputs = { release = get_env("STAGE_TAG", "1.0.0") }')
  const FROM_FLAG = unit('feature "tag" {\n  default = "1.0.0"\n}\ninputs = { release = feature.tag.value }')
  const FROM_FILE = {
    ...unit('inputs = { release = file("#{get_env("STAGE", "dev")}.txt") }'),
    'dev.txt': '1.0.0',
    'prod.txt': SECRET,
  }

  test.each<[string, Texts, Texts]>([
    ['exported -var', { 'main.tf': MAIN }, { TF_CLI_ARGS: '-var release=2.0.0' }],
    ['var.release', { 'main.tf': MAIN }, { TF_CLI_ARGS_init: '-var=release=2.0.0' }],
    ['STAGE_TAG', FROM_ENV, { STAGE_TAG: '2.0.0' }],
    ['TG_FEATURE', FROM_FLAG, { TG_FEATURE: 'tag=2.0.0' }],
  ])('is reported if it changes a version, until it is passed: %s', async (name, files, exported) => {
    expect(await warm(files, exported)).toEqual({ versions: [], gaps: [expect.stringContaining(name)] })
    expect(await warm(files, exported, exported)).toEqual({ versions: ['2.0.0'], gaps: [] })
  })

  test('is reported if it may change a version, and no file that it selects is sent', async () => {
    expect((await warm(FROM_FILE, { STAGE: 'prod' })).gaps).toHaveLength(1)
    vi.unstubAllEnvs()
    expect((await warm({ 'main.tf': MAIN }, { TF_CLI_ARGS: '-var-file=/run/prod.tfvars' })).gaps).toHaveLength(1)
  })

  test.each<[string, Texts, Texts]>([
    ['TG_CONFIG', { 'main.tf': MAIN, 'prod.hcl': '' }, { TG_CONFIG: 'prod.hcl' }],
    ['TERRAGRUNT_CONFIG', unit(''), { TERRAGRUNT_CONFIG: '../terragrunt.hcl' }],
    ['TG_SOURCE', unit(''), { TG_SOURCE: `git::https://${SECRET}@git.example.test/a.git` }],
    [
      'TF_CLI_ARGS',
      unit('inputs = { release = get_env("TF_CLI_ARGS", "") == "" ? "1.0.0" : "2.0.0" }'),
      { TF_CLI_ARGS: '-no-color' },
    ],
  ])('is reported if it is a setting that changes what Terragrunt reads: %s', async (name, files, exported) => {
    expect((await warm(files, exported)).gaps).toEqual([expect.stringContaining(name)])
  })

  test.each<[string, Texts, Texts]>([
    ['is a switch', unit('inputs = { release = get_env("IN_CI") == "true" ? "1.0.0" : "2.0.0" }'), { IN_CI: 'true' }],
    ['names the default file of a unit', unit('inputs = {}'), { TG_CONFIG: './terragrunt.hcl' }],
    [
      'names the file of a unit by its path',
      { 'a/main.tf': MAIN, 'a/terragrunt.hcl': '' },
      { TG_CONFIG: 'a/terragrunt.hcl' },
    ],
    ['has the default value', FROM_ENV, { STAGE_TAG: '1.0.0' }],
    ['sets another variable', { 'main.tf': MAIN }, { TF_CLI_ARGS: `-no-color -var password=${SECRET}` }],
    [
      "names the client's registry",
      { 'terragrunt.hcl': 'terraform {\n  source = "tfr:///acme/net/aws?version=1.0.0"\n}\n' },
      { TG_TF_DEFAULT_REGISTRY_HOST: 'mirror.example.test' },
    ],
  ])('fails nothing if it %s', async (_, files, exported) => {
    expect(await warm(files, exported)).toEqual({ versions: ['1.0.0'], gaps: [] })
  })
})

test('a called module that would use exported variables as a root does not decide what is sent', async () => {
  const files = {
    'main.tf': `${MAIN}module "m" {\n source = "./m"\n release = "./"\n name = "n"\n password = "1.0.0"\n}\n`,
    'm/main.tf': callSource('"#{var.release}#{var.name}"') + callNet('var.password'),
    'm/n/main.tf': '',
  }
  const { versions, gaps } = await warm(files, { TF_VAR_release: '2.0.0' })
  expect([versions.sort(), gaps]).toEqual([['1.0.0', '2.0.0'], []])
})

describe('a value that only a remote module needs is not covered, and never replaced by a default', () => {
  const callOuter = (release: string) => `module "outer" {\n  source = "${OUTER}"\n  release = ${release}\n}\n`
  const UNIT = 'terraform {\n  source = "tfr:///acme/outer/aws?version=1.0.0"\n}\n'
  const exported = { TF_VAR_release: '2.0.0', TF_VAR_settings: '{ own = "3.0.0", release = "2.0.0" }' }

  test.each<[string, Texts]>([
    ['an argument', { 'main.tf': RELEASE + callOuter('var.release') }],
    ['an argument inside try', { 'main.tf': RELEASE + callOuter('try(var.release, "1.0.0")') }],
    ['a member', { 'main.tf': SETTINGS + callNet('var.settings.own') + callOuter('var.settings.release') }],
    ['the source of a unit', { 'terragrunt.hcl': UNIT }],
  ])('%s', async (_, files) => {
    const { versions, gaps } = await warm(files, exported)
    expect(gaps).toEqual([NOT_SENT])
    expect(versions).not.toContain('1.0.0')
    expect(await warm(files, exported, exported)).toMatchObject({ gaps: [] })
  })

  const FROM_ENV = { 'terragrunt.hcl': `${UNIT}inputs = { release = get_env("STAGE_TAG", "1.0.0") }` }
  const FROM_FLAG = {
    'terragrunt.hcl': `${UNIT}feature "tag" {\n  default = "1.0.0"\n}\ninputs = { release = feature.tag.value }`,
  }
  const MERGED_IN_CI = 'merge({ release = "1.0.0" }, get_env("IN_CI", "false") == "true" ? { ci = true } : {})'
  const FROM_VARIABLE = { 'main.tf': RELEASE + callOuter('var.release') }

  test.each<[string, Texts, Texts]>([
    ['get_env', FROM_ENV, { STAGE_TAG: '2.0.0' }],
    [
      'get_env with a computed name',
      { 'terragrunt.hcl': `${UNIT}inputs = { release = get_env(upper("tag"), "1.0.0") }` },
      { TAG: '2.0.0' },
    ],
    [
      'get_env, which also chooses a local file',
      {
        'terragrunt.hcl': `terraform {\n  source = file("#{get_env("TAG", "1.0.0")}.txt")\n}\ninputs = { release = get_env("TAG", "1.0.0") }`,
        '1.0.0.txt': 'tfr:///acme/outer/aws?version=1.0.0',
        '2.0.0.txt': 'tfr:///acme/outer/aws?version=1.0.0',
      },
      { TAG: '2.0.0' },
    ],
    ['a feature flag', FROM_FLAG, { TG_FEATURE: `key=${SECRET},tag=2.0.0` }],
    ['-var', FROM_VARIABLE, { TF_CLI_ARGS_init: `-var release=2.0.0 -var password=${SECRET}` }],
  ])('a value for %s, until it is passed', async (_, files, exported) => {
    expect(await warm(files, exported)).toEqual({ versions: [], gaps: [expect.stringContaining('did not send')] })
    const given = Object.entries(exported).map(([name, value]) => [name, value.replace(SECRET, '')])
    expect(await warm(files, exported, Object.fromEntries(given))).toEqual({ versions: ['2.0.0'], gaps: [] })
  })

  test.each<[string, Texts, Texts]>([
    ['has the default of get_env', FROM_ENV, { STAGE_TAG: '1.0.0' }],
    ['is for another input', { 'terragrunt.hcl': `${UNIT}inputs = { key = get_env("KEY", "") }` }, { KEY: SECRET }],
    ['is a switch, as CI is', { 'terragrunt.hcl': `${UNIT}inputs = ${MERGED_IN_CI}` }, { IN_CI: 'true' }],
    ['sets another feature flag', FROM_FLAG, { TG_FEATURE: `key=${SECRET}` }],
    ['sets another variable', FROM_VARIABLE, { TF_CLI_ARGS: `-var password=${SECRET}` }],
  ])('but nothing fails for a value that %s', async (_, files, exported) => {
    expect(await warm(files, exported)).toEqual({ versions: ['1.0.0'], gaps: [] })
  })
})

describe('a value in the credentials of a source is never sent, and that source is not covered', () => {
  const REPOSITORY = 'git.example.test/a/b.git'
  const inModule = (source: string) => ({ 'main.tf': callSource(source) })
  const fromEnv = `"git::https://#{upper(get_env("TF_VAR_password"))}@${REPOSITORY}"`
  const generated = `module "m" { source = "git::https://#{upper(get_env("TF_VAR_password"))}@${REPOSITORY}" }`

  test.each<[string, Texts, Texts?]>([
    ['a URL that is not chosen', inModule(`coalesce("./m", "git::https://ci:#{var.password}@${REPOSITORY}")`)],
    [
      'a sensitive variable that is read beside the source',
      { 'main.tf': `variable "password" {\n  sensitive = true\n}\n${callSource('["./m", var.password][0]')}` },
    ],
    ['a user', inModule(`"git::https://#{var.password}@${REPOSITORY}"`)],
    ['a password', inModule(`"git::https://ci:#{var.password}@${REPOSITORY}?ref=v1"`)],
    ['a value that is also the ref', inModule(`"git::https://#{var.password}@${REPOSITORY}?ref=#{var.password}"`)],
    ['a changed value', inModule(`format("git::https://ci:%s@${REPOSITORY}", upper(var.password))`)],
    ['a key in the query', inModule(`"git::ssh://git@${REPOSITORY}?ref=v1&sshkey=#{var.password}"`)],
    ['a whole source', inModule('var.url'), { TF_VAR_url: `git::https://${SECRET}@${REPOSITORY}` }],
    ['a URL of which a part is used', inModule('split("@", var.url)[1]'), { TF_VAR_url: `https://ci:${SECRET}@a/b/c` }],
    ['a source with an unknown part', inModule(`"git::https://#{var.password}@#{var.unset}"`)],
    [
      'a member',
      { 'main.tf': SETTINGS + callSource(`"git::https://#{var.settings.key}@${REPOSITORY}"`) },
      { TF_VAR_settings: `{ key = "${SECRET}" }` },
    ],
    [
      'a local module, after another use of the value',
      {
        'main.tf': `${callNet('var.password == "" ? "1.0.0" : "2.0.0"')}module "m" {\n source = "./m"\n key = upper(var.password)\n}\n`,
        'm/main.tf': callSource(`"git::https://#{var.key}@${REPOSITORY}"`),
      },
    ],
    ['a unit', { 'terragrunt.hcl': `terraform {\n  source = ${fromEnv}\n}\n` }],
    ['a stack', { 'terragrunt.stack.hcl': `unit "a" {\n  source = ${fromEnv}\n  path = "a"\n}\n` }],
    [
      'a generated file',
      {
        'terragrunt.hcl': `generate "a" {\n path = "a.tf"\n if_exists = "skip"\n contents = <<E\n${generated}\nE\n}\n`,
      },
    ],
  ])('%s', async (_, files, exported = {}) => {
    expect((await warm(files, exported)).gaps).toContainEqual(NOT_SENT)
  })

  test.each([
    `"git::ssh://git@${REPOSITORY}?ref=#{var.release}"`,
    '"git@git.example.test:a/b.git?depth=1&ref=net@#{upper(var.release)}"',
    `"git::https://acme@${REPOSITORY}?ref=#{var.release == "" ? "main" : "stable"}"`,
    `"git::https://#{var.password}@${REPOSITORY}?ref=#{var.release}"`,
    `"git::ssh://#{lower("GIT")}@${REPOSITORY}?ref=#{upper(var.release)}"`,
  ])('but a value elsewhere in %s is sent', async (source) => {
    const { checkout } = await send(inModule(source), { TF_VAR_release: 'v2' })
    expect(checkout?.environment).toMatchObject({ TF_VAR_release: 'v2' })
  })

  test('whatever characters a password has, no part of it counts as public', () => {
    const separators = fc.string({ unit: fc.constantFrom(...'@:/?#&. '), maxLength: 3 })
    const start = fc.constantFrom('git::https://', 'https://ci:', 'git::ssh://', '')
    fc.assert(
      fc.property(start, separators, fc.constantFrom('', '?ref=a@1'), (before, inside, query) => {
        const { rest } = splitSourceCredentials(`${before}${SECRET}${inside}${SECRET}@${REPOSITORY}${query}`)
        expect(rest).not.toContain(SECRET)
        if (!inside.includes('?')) expect(rest).toContain(REPOSITORY + query)
      }),
    )
  })
})

test.each(['local.args', 'concat(local.args, ["-input=false"])'])(
  'a value in arguments = %s is not sent just to look for -upgrade',
  async (args) => {
    const locals = 'locals {\n  args = ["-backend-config=password=#{get_env("TF_VAR_password")}"]\n}\n'
    const block = `terraform {\n extra_arguments "a" {\n commands = ["init"]\n arguments = ${args}\n }\n}\n`
    const files = { 'main.tf': callNet('"2.0.0"'), 'terragrunt.hcl': locals + block }
    expect(await warm(files, {})).toEqual({ versions: ['2.0.0'], gaps: [] })
  },
)

describe('inside try, a member that no source reads', () => {
  test('selects the fallback if it fails', async () => {
    const files = {
      'main.tf': `variable "all" {}\n${callNet('try({ for k, v in var.all : k => v.tag }.net, "2.0.0")')}`,
      'terraform.tfvars': `all = { net = { tag = "1.0.0" }, other = { tag = "${SECRET}" }, bad = {} }`,
    }
    expect(await warm(files, {})).toEqual({ versions: ['2.0.0'], gaps: [] })
  })

  test.each(['upper(var.password)', 'file("key.txt")', 'var.settings.key', 'aws_x.y.id'])(
    'makes the outcome unknown if it is %s, and no secret is sent for it',
    async (unread) => {
      const files = {
        'main.tf': SETTINGS + callNet(`try({ tag = var.settings.tag, a = ${unread} }.tag, "1.0.0")`),
        'terraform.tfvars': `settings = { tag = "2.0.0", key = "${SECRET}" }`,
        'key.txt': SECRET,
      }
      expect(await warm(files, {})).toEqual({ versions: [], gaps: [expect.stringContaining('cannot be evaluated')] })
    },
  )

  test('fails nothing in the last argument, which has no fallback', async () => {
    const files = { 'main.tf': RELEASE + callNet('try({}.none, { tag = var.release, a = var.password }).tag') }
    expect(await warm(files, {})).toEqual({ versions: ['1.0.0'], gaps: [] })
  })
})

test('a needed value that is too long for the API is withheld', async () => {
  const files = { 'main.tf': RELEASE + callNet('trimspace(var.release)') }
  expect((await warm(files, { TF_VAR_release: '2.0.0'.padEnd(5_000) })).gaps).toEqual([NOT_SENT])
})

describe('the names of the exported variables', () => {
  const WITHHELD = '\0withheld'

  test('are all sent with Terragrunt files, without a value that nothing reads, whatever their number and form', async () => {
    const names = [...Array.from({ length: 1_000 }, (_, n) => `SERVICE_${n}_PORT`), 'BASH_FUNC_f%%', 'a.b (x86)']
    const exported = { ...Object.fromEntries(names.map((name) => [name, '1'])), LONG: SECRET.repeat(1_000) }
    const { checkout } = await send({ 'terragrunt.hcl': '' }, { ...exported, ['N'.repeat(257)]: SECRET })
    expect(checkout?.environment).toMatchObject(
      Object.fromEntries(Object.keys(exported).map((name) => [name, WITHHELD])),
    )
  })

  test('are not sent without Terragrunt files, because nothing else can read them', async () => {
    expect((await send({ 'main.tf': MAIN }, {})).checkout?.environment).not.toHaveProperty('OTHER_TOKEN')
  })

  test('have no value that the command did without, so the mirror misses no file that it selects', async () => {
    const release = 'try(file("#{get_env("STAGE", "dev")}.txt"), "1.0.0")'
    const files = {
      'main.tf': MAIN,
      'terragrunt.hcl': `inputs = { release = ${release}, a = get_env("STAGE", "prod") }`,
      'prod.txt': '2.0.0',
    }
    expect(await warm(files, { STAGE: 'prod' })).toEqual({ versions: [], gaps: [expect.stringContaining('STAGE')] })
  })
})

describe('an exported argument of init', () => {
  const WIDGET = 'registry.example.test/acme/widget'

  test.each<[Texts, Texts?]>([
    [{ TF_CLI_ARGS_init: `-upgrade -backend-config=password=${SECRET}` }],
    [{ TF_CLI_ARGS: '--upgrade=1' }],
    [{ TF_CLI_ARGS: '-upgrade' }, { TF_CLI_ARGS: '-var release=2.0.0' }],
  ])('adds the newest version to the locked one: %j', async (exported, given = {}) => {
    const fixture = createWarmFixture()
    for (const version of ['1.0.0', '1.1.0']) await fixture.providersUpstream.publish('acme/widget', version)
    const files = {
      'main.tf': `terraform {\n  required_providers {\n    widget = { source = "${WIDGET}" }\n  }\n}\n`,
      '.terraform.lock.hcl': `provider "${WIDGET}" {\n  version = "1.0.0"\n}\n`,
    }
    const { outcomes } = await runWarmJob(fixture, await send(files, exported, given))
    expect(Object.keys(outcomes).sort()).toEqual([`${WIDGET} 1.0.0 linux_amd64`, `${WIDGET} 1.1.0 linux_amd64`])
  })

  test.each([`-test-directory='my checks'`, '-test-directory ./my\\ checks/'])('%s replaces tests/', async (args) => {
    const run = (version: string) =>
      `run "a" {\n  module {\n    source = "${NET}"\n    version = "${version}"\n  }\n}\n`
    const files = { 'main.tf': '', 'tests/a.tftest.hcl': run('1.0.0'), 'my checks/a.tftest.hcl': run('2.0.0') }
    expect(await warm(files, { TF_CLI_ARGS_init: args })).toEqual({ versions: ['2.0.0'], gaps: [] })
  })
})

describe("Terragrunt's variables block", () => {
  const block = (name: string) => `variables {\n  kind = "tfvar"\n  inputs = { ${name} = "2.0.0" }\n}\n`

  test.each<[string, Texts, Texts?]>([
    ['in the unit', { 'terragrunt.hcl': block('release') }],
    ['in an included file', { 'terragrunt.hcl': 'include {\n  path = "root.hcl"\n}\n', 'root.hcl': block('release') }],
    ['in JSON', { 'terragrunt.hcl.json': '{"variables":{"inputs":{"release":"2.0.0"}}}' }],
    ['beside a variable file', { 'terragrunt.hcl': block('release'), 'terraform.tfvars': 'release = "3.0.0"' }],
    ['beside an exported variable', { 'terragrunt.hcl': block('release') }, { TF_VAR_release: '3.0.0' }],
  ])('leaves a version that depends on it not covered, until -var is passed: %s', async (_, unit, exported = {}) => {
    const files = { 'main.tf': MAIN, ...unit }
    expect(await warm(files, exported)).toEqual({ versions: [], gaps: [expect.stringContaining('variables block')] })
    expect(await warm(files, exported, { TF_CLI_ARGS: '-var release=2.0.0' })).toEqual({
      versions: ['2.0.0'],
      gaps: [],
    })
  })

  test('fails nothing if it sets other variables', async () => {
    expect(await warm({ 'main.tf': MAIN, 'terragrunt.hcl': block('name') }, {})).toEqual({
      versions: ['1.0.0'],
      gaps: [],
    })
  })
})

describe.each<[string, Texts]>([
  ['try', { 'main.tf': callNet('try(file("version.txt"), "1.0.0")') }],
  ['fileexists', { 'main.tf': callNet('fileexists("version.txt") ? "2.0.0" : "1.0.0"') }],
  ['a unit', { 'main.tf': MAIN, 'terragrunt.hcl': 'inputs = { release = try(file("version.txt"), "1.0.0") }' }],
])('a data file with a fallback, in %s', (_, configuration) => {
  test.each([{}, { configurationRoots: [''] }])('is unknown until it is posted: %j', async (roots) => {
    const gaps = [expect.stringContaining('a file that the mirror was not given')]
    expect(await warmRequest({ configuration, ...roots })).toEqual({ versions: [], gaps })
    const whole = { configuration: { ...configuration, 'version.txt': '2.0.0' }, ...roots }
    expect(await warmRequest(whole)).toEqual({ versions: ['2.0.0'], gaps: [] })
  })

  test('is missing if the command does not find it', async () => {
    expect(await warm(configuration, {})).toEqual({ versions: ['1.0.0'], gaps: [] })
  })
})

test('a code file that is not posted is missing, because all code is posted', async () => {
  const unit = 'inputs = { release = read_terragrunt_config("local.hcl", { tag = "2.0.0" }).tag }'
  const configuration = { 'main.tf': MAIN, 'terragrunt.hcl': unit }
  expect(await warmRequest({ configuration })).toEqual({ versions: ['2.0.0'], gaps: [] })
})

describe('what the mirror cannot see is never taken for absent', () => {
  const unit = (text: string) => ({ 'main.tf': MAIN, 'terragrunt.hcl': text })

  test.each<Texts>([{}, { '../tag.txt': '2.0.0' }])('a data file above a posted unit: %j', async (above) => {
    const files = unit('inputs = { release = try(file(find_in_parent_folders("tag.txt")), "1.0.0") }')
    expect(await warmRequest({ configuration: { ...files, ...above } })).toMatchObject({ versions: [] })
  })

  test('a file in the home directory', async () => {
    const files = { 'main.tf': callNet('try(file("~/tag.txt"), "1.0.0")') }
    expect(await warm(files, {})).toEqual({ versions: [], gaps: [expect.stringContaining('home directory')] })
  })

  test('a variable that chooses the client, if get_env reads it', async () => {
    const files = unit('inputs = { release = get_env("TG_TF_PATH", "terraform") == "tofu" ? "2.0.0" : "1.0.0" }')
    expect(await warm(files, { TG_TF_PATH: 'tofu' })).toEqual({ versions: ['2.0.0'], gaps: [] })
  })

  test.each(['arguments = ["-test-directory=it"]', 'env_vars = { TF_CLI_ARGS_init = "-test-directory=it" }'])(
    'the tests that extra_arguments selects with %s',
    async (setting) => {
      const files = {
        'main.tf': '',
        'terragrunt.hcl': `terraform {\n  extra_arguments "a" {\n    commands = ["init"]\n    ${setting}\n  }\n}\n`,
        'it/a.tftest.hcl': `run "a" {\n  module {\n    source = "${NET}"\n    version = "2.0.0"\n  }\n}\n`,
      }
      expect(await warm(files, {})).toEqual({ versions: ['2.0.0'], gaps: [] })
    },
  )
})

test.each(['TG_CONFIG', 'TG_SOURCE', 'TERRAGRUNT_SOURCE_MAP', 'TG_FEATURE', 'TF_CLI_ARGS'])(
  'an empty %s, as CI exports for an unset value, changes nothing',
  async (name) => {
    const request = await send({ 'main.tf': MAIN, 'terragrunt.hcl': '' }, { [name]: '' })
    expect(request.checkout?.environment?.[name]).toBe('')
    expect(await warmRequest(request)).toEqual({ versions: ['1.0.0'], gaps: [] })
  },
)
