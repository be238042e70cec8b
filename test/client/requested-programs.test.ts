import { join } from 'node:path'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { listProgramVersionConflicts, resolveProgramsToInstall } from '../../src/client/install/requested-programs.ts'
import { CURRENT_PLATFORM } from '../../src/client/prepare/prepare-provider.ts'
import { parseVersionOrThrow } from '../../src/terraform/protocol/versions/version.ts'
import { newestMatchingVersion } from '../../src/terraform/protocol/versions/version-constraint.ts'
import { TestLaptop } from './laptop.ts'

type Files = Record<string, string>

const OFFERED = ['1.9.0', '1.9.7', '1.9.8', '1.10.0', '1.11.0-rc1'].map((each) => parseVersionOrThrow(each))
const OFFERED_TOFU = [...OFFERED, ...['1.12.0', '1.12.6', '1.13.0'].map((each) => parseVersionOrThrow(each))]
const requires = (range: string) => `terraform {\n  required_version = "${range}"\n}\n`

/** Each version that is chosen in a subdirectory of a checkout, followed by its warnings. */
async function choose(files: Files, args = ['terraform'], ...versionFiles: string[]): Promise<string[]> {
  await using laptop = await TestLaptop.create()
  await laptop.write({ '.git/HEAD': '' })
  for (const [name, text] of Object.entries(files)) await laptop.write({ [join('prod', name)]: text })
  const directory = join(laptop.home, 'prod')
  const requested = await resolveProgramsToInstall(
    args,
    directory,
    versionFiles.map((file) => join(directory, file)),
  )
  return requested.flatMap((each) => {
    const version = newestMatchingVersion(each.program.name === 'tofu' ? OFFERED_TOFU : OFFERED, each.constraint)
    return version ? [version, ...listProgramVersionConflicts(each, version)] : []
  })
}

afterEach(() => void vi.unstubAllEnvs())

test('install accepts the version as a separate argument, as "terramirror wanted" prints it', async () => {
  expect(await choose({}, ['terraform', '1.9.7', CURRENT_PLATFORM, 'tofu', '~>', '1.9.0'])).toEqual(['1.9.7', '1.9.8'])
  await expect(choose({}, ['terraform', '1.9.7', 'plan9_386'])).rejects.toThrow('"plan9_386": expected')
})

test.each(['mise.toml', '.miserc.toml'])('an invalid %s fails install, and is not quoted', async (name) => {
  const failure = choose({ [name]: 'TOKEN = "secret', '.terraform-version': '1.9.7' })
  await expect(failure).rejects.toThrow(`${name} is not valid TOML`)
  await expect(failure).rejects.not.toThrow('secret')
})

test('an invalid mise.lock does not fail install', async () => {
  expect(await choose({ 'mise.toml': 'tools.terraform = "1.9.7"', 'mise.lock': '<<<<<<< HEAD' })).toEqual(['1.9.7'])
})

test('install warns about every version source that conflicts with the chosen version', async () => {
  vi.stubEnv('TFENV_TERRAFORM_VERSION', '1.9')
  vi.stubEnv('ASDF_TERRAFORM_VERSION', '1.9.0')
  const files = { '.tfswitchrc': 'latest', '../mise.toml': 'tools.terraform = "1.9.7"', 'a.tf': requires('>= 1.10') }
  const warnings = [/^ASDF.*but TFENV.* 1\.9\.8/, /tfswitchrc pins/, /mise\.toml pins/, /^required_version in a\.tf/]
  expect(await choose(files)).toEqual(['1.9.8', ...warnings.map((each) => expect.stringMatching(each))])
})

test.each([
  ['1.9.7', [expect.stringMatching(/mise\.lock pins terraform 1\.9\.7, but .*mise\.toml comes first/)]],
  ['1.9.8', []],
])('mise.lock with %s never selects the version, and causes a warning if it conflicts', async (version, warnings) => {
  const lock = `[[tools.terraform]]\nversion = "${version}"\n[[tools.opentofu]]\nversion = "1.9.0"\n`
  expect(await choose({ 'mise.toml': 'tools.terraform = "1.9"', 'mise.lock': lock }, [])).toEqual([
    '1.9.8',
    ...warnings,
  ])
})

test.each<[string, Files]>([
  ['1.9.7', { '../.tool-versions': 'terraform 1.9', '.tfswitchrc': 'v1.9.7', 'a.tf': requires('~> 1.9') }],
  ['1.11.0-rc1', { 'a.tf': requires('>= 1.11') }],
  ['1.9.8', { 'a.tf': 'required_version {{' }],
])('.terraform-version with %s wins without a warning over %j', async (version, files) => {
  expect(await choose({ ...files, '.terraform-version': version })).toEqual([version])
})

describe('required_version', () => {
  test.each<[string, Files]>([
    ['1.9.0', { 'a.tf': requires('1.9') }],
    ['1.9.7', { 'a.tf': requires('!= 1.9.8'), 'b.tf.json': '{"terraform":[{"required_version":"< v1.10"}]}' }],
    ['1.9.8', { 'a_override.tf': requires('~> 1.9.0'), 'b.tf': requires('1.10.0') }],
    ['1.10.0', { 'a.tf': `/*${requires('1.9')}*/\n${requires('~> 1.9')}`, 'example/a.tf': requires('1.9') }],
  ])('required_version selects %s for %j', async (version, files) => {
    expect(await choose(files)).toEqual([version])
  })

  test("required_version is read from each client's own files, and only for a client that is named", async () => {
    const files = { 'a.tf': requires('1.9.7'), 'a.tofu': requires('1.10.0') }
    expect(await choose(files, ['terraform', 'tofu'])).toEqual(['1.9.7', '1.10.0'])
    for (const args of [[], ['terragrunt']]) await expect(choose(files, args)).rejects.toMatchObject({ exitCode: 2 })
  })

  test.each([
    ['>= 1.5', 'has no upper bound'],
    ['~> 1', 'has no upper bound'],
    ['> 2, < 1', 'allows no version'],
    ['1.9.x', 'cannot be parsed'],
  ])('required_version "%s" is rejected, because it %s', async (range, reason) => {
    await expect(choose({ 'a.tf': requires(range) })).rejects.toThrow(reason)
  })
})

describe("OpenTofu's language block", () => {
  const language = (range: string) => `language {\n  compatible_with {\n    opentofu = "${range}"\n  }\n}\n`

  test.each<[string, Files]>([
    ['1.12.6', { 'a.tf': language('~> 1.12.0') + requires('1.9.7'), 'override.tf': requires('1.9.8') }],
    ['1.12.0', { 'a.tofu.json': '{"language":{"compatible_with":{"opentofu":"1.12.0"}}}' }],
    ['1.12.0', { 'a.tf': language('~> 1.12.0'), 'b.tofu': requires('!= 1.12.6') }],
    ['1.12.6', { 'a.tofu': language('>= 1.12'), 'b.tf': requires('< 1.13') }],
    ['1.12.6', { 'a.tf': language('1.9.7').replace('opentofu', 'other') + requires('~> 1.12.0') }],
    ['1.12.0', { '.opentofu-version': '1.12.0', 'a.tf': requires('1.9.7') }],
  ])('install tofu selects %s without a warning for %j', async (version, files) => {
    expect(await choose(files, ['tofu'])).toEqual([version])
  })

  test.each([
    ['1.13.0', 'a.tf', language('~> 1.12.0')],
    ['1.13.0', 'a.tofu', requires('1.9.7')],
    ['1.10.0', 'a.tf', requires('1.9.7')],
  ])('a pin of %s comes first, with a warning about a range in %s that it checks', async (version, file, text) => {
    const chosen = await choose({ '.opentofu-version': version, [file]: text }, ['tofu'])
    expect(chosen).toEqual([version, expect.stringContaining(` in ${file} is`)])
  })

  test('the block needs an upper bound, and means nothing for Terraform', async () => {
    const files = { 'a.tf': language('>= 1.12') + requires('1.9.7') }
    await expect(choose(files, ['tofu'])).rejects.toThrow('the language block in a.tf (">= 1.12") has no upper bound')
    expect(await choose(files)).toEqual(['1.9.7'])
  })
})

describe('--version-file', () => {
  const others = { '.terraform-version': '1.9.0', 'a.tf': requires('1.9.0') }

  test.each([
    ['ci/.terraform-version', '1.9'],
    ['tools.toml', 'tools.terraform = "1.9"'],
    ['TOOLS.TOML', 'tools.terraform = "1.9"'],
    ['tools', 'node 24\nterraform 1.9'],
    ['VERSION', '1.9'],
  ])('--version-file %s overrides all other version sources', async (name, text) => {
    vi.stubEnv('TFENV_TERRAFORM_VERSION', '1.9.0')
    expect(await choose({ ...others, [name]: text }, ['terraform'], name)).toEqual(['1.9.8'])
  })

  test('install warns if the version argument conflicts with --version-file', async () => {
    const warning = expect.stringContaining('but the argument comes first')
    expect(await choose(others, ['terraform@1.9.7'], '.terraform-version')).toEqual(['1.9.7', warning])
    expect(await choose({ VERSION: '1.9.8' }, ['terraform@1.9.7'], 'VERSION')).toEqual(['1.9.7', warning])
  })

  test('--version-file never falls back to another source, or guesses the program', async () => {
    await expect(choose(others, ['terraform'], 'missing')).rejects.toThrow('cannot be read')
    await expect(choose(others, ['tofu'], '.terraform-version')).rejects.toThrow('tofu is not pinned in')
    await expect(choose({ VERSION: '1.9' }, ['terraform', 'tofu'], 'VERSION')).rejects.toThrow('name one program')
  })
})
