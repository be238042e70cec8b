import { describe, expect, it } from 'vitest'
import { createRequirementScan, type InitRequirements } from '../../../src/terraform/hcl/requirement-scan.ts'
import { DEFAULT_REGISTRIES } from '../../../src/terraform/protocol/default-registry.ts'
import {
  createTestSourceTree,
  formatScanProblems,
  type HclFilesByPath,
  listRemoteModuleCalls,
  scanRequirements,
} from './scan-fixture.ts'

const STACK = 'live/terragrunt.stack.hcl'
const UNIT = 'app/terragrunt.hcl'
const block = (head: string, ...lines: string[]) => `${head} {\n${lines.join('\n')}\n}\n`
const source = (ref: string) => block('terraform', `source = "github.com/a/b?ref=#{${ref}}"`)
const above = (name: string, ...more: string[]) =>
  block(`include "${name}"`, `path = find_in_parent_folders("${name}")`, ...more)
const generates = (type: string, from: string, values?: string) =>
  block(`${type} "a"`, `source = "#{get_repo_root()}/${from}"`, 'path = "a"', values ? `values = ${values}` : '')
const declares = (...lines: string[]) => block('values', block('value "v"', ...lines))

/** The refs of the sources, followed by the problems. */
function summarize(needs: InitRequirements): string[] {
  return [...listRemoteModuleCalls(needs).map((call) => call.replace(/.*ref=/, '')), ...formatScanProblems(needs)]
}

async function scan(files: HclFilesByPath): Promise<string[]> {
  return summarize(await scanRequirements(files, STACK in files ? 'live' : 'app'))
}

describe('a Terragrunt file gets only the values of its own directory', () => {
  const VALUE = 'try(values.v, "none")'
  const given = { [STACK]: generates('unit', 'app', '{ v = "unit" }') }
  const read = (path: string) => source(`read_terragrunt_config(${path}).locals.v`)
  const local = block('locals', `v = ${VALUE}`)

  it.each<[string, HclFilesByPath, string]>([
    ['a file beside the unit', { [UNIT]: block('include', 'path = "a.hcl"'), 'app/a.hcl': source(VALUE) }, 'unit'],
    ['a file above the unit', { [UNIT]: above('root.hcl'), 'root.hcl': source(VALUE) }, 'none'],
    [
      'a file with its own values file',
      { [UNIT]: above('root.hcl'), 'root.hcl': source(VALUE), 'terragrunt.values.hcl': 'v = get_env("V", "root")' },
      'root',
    ],
    ['a file that is read beside the unit', { [UNIT]: read('"a.hcl"'), 'app/a.hcl': local }, 'unit'],
    ['a file that is read elsewhere', { [UNIT]: read('"/repo/a.hcl"'), 'a.hcl': local }, 'none'],
    ['an autoinclude file', { [UNIT]: '', 'app/terragrunt.autoinclude.hcl': source(VALUE) }, 'unit'],
    [
      'a file that an autoinclude file includes',
      { [UNIT]: '', 'app/terragrunt.autoinclude.hcl': above('root.hcl'), 'root.hcl': source(VALUE) },
      'none',
    ],
    [
      'a file beside a generated stack',
      {
        [STACK]: generates('stack', 's', '{ v = "stack" }'),
        's/terragrunt.stack.hcl': given[STACK],
        's/a.hcl': source(VALUE),
        [UNIT]: above('a.hcl'),
      },
      'stack',
    ],
    ['a values file that the stack replaces', { [UNIT]: source(VALUE), 'app/terragrunt.values.hcl': 'v = 1' }, 'unit'],
    [
      'a values file that the stack keeps',
      { [STACK]: generates('unit', 'app'), [UNIT]: source(VALUE), 'app/terragrunt.values.hcl': 'v = "kept"' },
      'kept',
    ],
    ['a generated values file', { [UNIT]: source('read_terragrunt_config("terragrunt.values.hcl", {}).v') }, 'unit'],
  ])('%s', async (_, files, expected) => {
    expect(await scan({ ...given, ...files })).toEqual([expected])
  })

  it('a file without values needs none when a remote module is the first to ask', async () => {
    const needs = await scanRequirements(
      { [UNIT]: above('root.hcl') + source('1'), 'root.hcl': `inputs = { v = ${VALUE} }` },
      'app',
    )
    const module = block('variable "v"') + block('module "m"', 'source = "github.com/a/c?ref=#{var.v}"')
    const inner = createRequirementScan({ client: 'tofu', defaultOrigin: DEFAULT_REGISTRIES.tofu })
    await needs.calls[0]?.follow({ tree: createTestSourceTree({ 'main.tf': module }), path: '' }, inner)
    expect(summarize(inner.requirements)).toEqual(['none'])
  })

  it.each([
    ['terragrunt.values.hcl', 'v = "a"', 'v'],
    ['prod.terragrunt.values.hcl', block('locals', 'v = "a"'), 'locals.v'],
  ])('only the exact name makes a values file: %s', async (name, text, member) => {
    const unit = source(`try(read_terragrunt_config("${name}").${member}, "none")`)
    expect(await scan({ [UNIT]: unit, [`app/${name}`]: text })).toEqual(['a'])
  })
})

describe('the values block gives values their defaults and types', () => {
  const DEFAULT = 'default = "default"'

  it.each([
    ['{ v = "given" }', [DEFAULT], 'values.v', 'given'],
    ['{}', [DEFAULT], 'try(values.v, "fallback")', 'default'],
    [undefined, [DEFAULT], 'lookup(values, "v", "fallback")', 'default'],
    ['{ v = null }', [DEFAULT], 'values.v', 'default'],
    ['{ v = null }', [DEFAULT, 'nullable = true'], 'values.v == null', 'true'],
    ['{ v = 1 }', ['type = string'], 'values.v == "1"', 'true'],
    ['{ v = {} }', ['type = object({ a = optional(string, "optional") })'], 'values.v.a', 'optional'],
    ['{}', [], 'try(values.v, "fallback")', expect.stringContaining('values.v has no default')],
    ['run_cmd("a")', [DEFAULT], 'values.v', expect.stringContaining('run_cmd')],
    ['local.typo', [DEFAULT], 'values.v', expect.stringContaining('typo is not defined')],
  ])('with %s and %j, %s', async (values, settings, ref, expected) => {
    const files = { [STACK]: generates('unit', 'app', values), [UNIT]: declares(...settings) + source(ref) }
    expect(await scan(files)).toEqual([expected])
  })

  const declared = declares(DEFAULT)
  const uses = source('try(values.v, "fallback")')
  it.each<[string, HclFilesByPath]>([
    ['a unit without a stack', { [UNIT]: declared + uses }],
    ['a file beside the unit', { [UNIT]: declared + block('include', 'path = "a.hcl"'), 'app/a.hcl': uses }],
    ['an autoinclude file', { [UNIT]: declared, 'app/terragrunt.autoinclude.hcl': uses }],
    ['a stack', { [STACK]: declared + generates('unit', 'app', '{ v = values.v }'), [UNIT]: uses }],
    [
      'a file beside a stack',
      { [STACK]: declared + generates('unit', 'app'), [UNIT]: above('a.hcl'), 'live/a.hcl': uses },
    ],
    [
      'the JSON syntax',
      {
        'app/terragrunt.hcl.json': JSON.stringify({
          values: { value: { v: { type: 'string', default: 'default' } } },
          terraform: { source: 'github.com/a/b?ref=#{values.v}' },
        }),
      },
    ],
  ])('in %s', async (_, files) => {
    expect(await scan(files)).toEqual(['default'])
  })
})

it.each([
  ['deep', '{ a = 1 }', '{ b = 2 }', 'join("", keys(feature.f.value))', 'ab'],
  ['deep', '[1]', '[2]', 'join("", feature.f.value)', '12'],
  ['deep', '1', '2', 'feature.f.value', '2'],
  ['shallow', '{ a = 1 }', '{ b = 2 }', 'join("", keys(feature.f.value))', 'b'],
  ['shallow', '1', undefined, 'feature.f.value', '1'],
  ['no_merge', '1', undefined, 'try(feature.f.value, "none")', 'none'],
])('the defaults of a feature merge like inputs: %s, %s and %s', async (strategy, included, own, ref, expected) => {
  const feature = (value?: string) => (value ? block('feature "f"', `default = ${value}`) : '')
  const unit = above('root.hcl', `merge_strategy = "${strategy}"`) + feature(own) + source(ref)
  // Older versions replace the whole default.
  const warnings = strategy === 'deep' && /^[[{]/.test(included) ? [expect.stringContaining('only since 1.2.4')] : []
  expect(await scan({ 'root.hcl': feature(included), [UNIT]: unit })).toEqual([expected, ...warnings])
})

describe('path and commands have the members of Terragrunt 1.3', () => {
  const ALL = `join(",", [${['unit', 'stack', 'include', 'read'].map((name) => `try(path.${name}, "")`)}])`
  const local = block('locals', `v = ${ALL}`)
  const READ = 'read_terragrunt_config("/repo/x/a.hcl").locals.v'
  const passes = (value: string) => ({
    [STACK]: generates('unit', 'app', `{ v = ${value} }`),
    [UNIT]: source('values.v'),
  })

  it.each<[string, HclFilesByPath, unknown]>([
    ['a unit', { [UNIT]: source(ALL) }, '/repo/app,,,'],
    ['a generated unit', { ...passes('1'), [UNIT]: source(ALL) }, '/repo/live/.terragrunt-stack/a,,,'],
    ['an included file', { [UNIT]: above('root.hcl'), 'root.hcl': source(ALL) }, '/repo/app,,/repo/root.hcl,'],
    ['a file that is read', { [UNIT]: source(READ), 'x/a.hcl': local }, '/repo/app,,,/repo/x/a.hcl'],
    [
      'a file that such a file includes',
      {
        [UNIT]: source('read_terragrunt_config("../x/a.hcl").inputs.v'),
        'x/a.hcl': above('root.hcl'),
        'root.hcl': `inputs = { v = ${ALL} }`,
      },
      '/repo/app,,/repo/root.hcl,/repo/x/a.hcl',
    ],
    ['a stack', passes(ALL), ',/repo/live,,'],
    [
      'a file that a stack includes',
      { ...passes(ALL), [STACK]: block('include "a"', 'path = "../x/a.hcl"'), 'x/a.hcl': passes(ALL)[STACK] },
      ',/repo/live,/repo/x/a.hcl,',
    ],
    ['a file that a stack reads', { ...passes(READ), 'x/a.hcl': local }, ',/repo/live,,/repo/x/a.hcl'],
    [
      'a stack that a unit reads',
      { [UNIT]: source(READ.replace('a.hcl', 'terragrunt.stack.hcl')), 'x/terragrunt.stack.hcl': local },
      ',/repo/x,,/repo/x/terragrunt.stack.hcl',
    ],
    ['path.download', { [UNIT]: source('try(path.download, "")') }, expect.stringContaining('path.download')],
    [
      'commands',
      { [UNIT]: source('join(",", [for name, list in commands : name if contains(list, "init")])') },
      'accept_input',
    ],
  ])('%s', async (_, files, expected) => {
    expect(await scan(files)).toEqual([expected])
  })
})

it.each([
  ['true', undefined, ['kept']],
  [undefined, 'true', ['kept']],
  ['true', 'false', []],
  ['run_cmd("a")', undefined, ['kept', expect.stringContaining('run_cmd')]],
])('exclude_from_copy hides no file of a unit that runs in place: %s, then %s', async (included, own, expected) => {
  const inPlace = (value = 'null') => `no_dot_terragrunt_cache = ${value}`
  const files = {
    'root.hcl': block('terraform', inPlace(included), 'exclude_from_copy = ["a.tf"]'),
    [UNIT]: above('root.hcl') + block('terraform', inPlace(own)),
    'app/a.tf': block('module "m"', 'source = "github.com/a/b?ref=kept"'),
  }
  expect(await scan(files)).toEqual(expected)
})

describe('a file that only some versions of Terragrunt read gets a warning', () => {
  const module = block('variable "v"', 'default = 0') + block('module "m"', 'source = "github.com/a/b?ref=#{var.v}"')
  const generated = block('generate "v"', 'path = "terragrunt.auto.tfvars"', 'contents = "v = 1"')

  it.each<[HclFilesByPath, string[]]>([
    [{ [UNIT]: source('1'), 'app/terragrunt.hcl.json': '{}' }, ['1.2.3']],
    [{ [UNIT]: '', 'app/main.tf': module, 'app/terragrunt.auto.tfvars': 'v = 1' }, ['1.3 deletes']],
    [{ [UNIT]: generated, 'app/main.tf': module }, ['1.3 deletes']],
    [{ [UNIT]: '', 'app/main.tf': module, 'app/other.auto.tfvars': 'v = 1' }, []],
    [{ [UNIT]: 'inputs = { v = 1 }', 'app/main.tf': module, 'app/terragrunt.auto.tfvars': 'other = 2' }, []],
  ])('%j', async (files, reasons) => {
    const needs = await scanRequirements(files, 'app')
    expect(listRemoteModuleCalls(needs)).toEqual(['github.com/a/b?ref=1'])
    expect(needs.problems).toMatchObject(
      reasons.map((reason) => ({ isWarning: true, reason: expect.stringContaining(reason) })),
    )
  })
})
