import { Readable } from 'node:stream'
import { describe, expect, it } from 'vitest'
import { validateModuleCode } from '../../../src/terraform/hcl/module-check.ts'
import { createRequirementScan } from '../../../src/terraform/hcl/requirement-scan.ts'
import { scanRootRequirements } from '../../../src/terraform/hcl/root-requirements.ts'
import { ScanBudget } from '../../../src/terraform/hcl/scan-budget.ts'
import type { SourceTree } from '../../../src/terraform/hcl/source-tree.ts'
import { DEFAULT_REGISTRIES } from '../../../src/terraform/protocol/default-registry.ts'
import {
  createTestSourceTree,
  expandInterpolationMarkers,
  formatScanProblems,
  type HclFilesByPath,
  listRemoteModuleCalls,
  scanRequirements,
} from './scan-fixture.ts'

const STOPPED = expect.stringContaining('reading stopped here')
/** Enough for the calls of `callingLeaf`, but not for much more in each of them. */
const SMALL_BUDGET = 100_000

const numbered = (count: number, text: (n: number) => string) =>
  Array.from({ length: count }, (_, n) => text(n)).join('')
const call = (source: string, more = '', name = 'a') => `module "${name}" {\n  source = ${source}\n${more}\n}\n`
const calls = (count: number, source: string) => numbered(count, (n) => call(source, '', `m${n}`))
const required = (count: number, version = '"1.0.0"') =>
  `terraform {\n  required_providers {\n${numbered(count, (n) => `p${n} = { source = "acme/p${n}", version = ${version} }\n`)}}\n}\n`
const using = (expression: string) => call(`length(${expression}) > 0 ? "acme/net/aws" : ""`)
const callingLeaf = (leaf: string) => ({ 'main.tf': calls(40, '"./leaf"'), 'leaf/main.tf': leaf })

async function scanWithSmallBudget(tree: SourceTree, path = '') {
  const budget = new ScanBudget(SMALL_BUDGET)
  const scan = createRequirementScan({ client: 'terraform', defaultOrigin: DEFAULT_REGISTRIES.terraform, budget })
  await scanRootRequirements({ tree, path }, scan)
  return scan.requirements
}

describe('the budget of a root', () => {
  it.each([
    ['nested calls', calls(40, '"acme/net/aws"')],
    ['computed providers', `locals {\n  v = "1.0.0"\n}\n${required(60, 'local.v')}`],
    ['many providers to look up', required(120)],
    ['problems', calls(40, 'var.unknown')],
    ['a long source', call(`"./${'a'.repeat(30_000)}"`)],
    ['a long name', call('"acme/net/aws"', '', 'a'.repeat(30_000))],
    ['evaluation', using('[for a in range(1000) : a + a + a]')],
    ['built strings', using(`"#{path.root}${'a'.repeat(30_000)}"`)],
    ['the members of objects', using(`{${numbered(1_000, (n) => `a${n} = 1,`)}}`)],
    [
      'the defaults of a type',
      `variable "v" {\n  type = list(object({${numbered(30, (n) => `a${n} = optional(string),`)}}))\n  default = [${'{},'.repeat(30)}]\n}\n${using('var.v')}`,
    ],
  ])('ends a scan with %s, and says where', async (_, leaf) => {
    const problems = formatScanProblems(await scanWithSmallBudget(createTestSourceTree(callingLeaf(leaf))))
    expect(problems.at(-1)).toEqual(STOPPED)
    expect(problems.at(-1)).toMatch(/^(?:leaf\/)?main\.tf:\d+: /)
  })

  it('has room for the same calls of an ordinary module', async () => {
    const needs = await scanWithSmallBudget(createTestSourceTree(callingLeaf(required(5) + using('"a"'))))
    expect(needs.problems).toEqual([])
    expect(needs.calls).toHaveLength(40)
  })

  const stack = (type: string, source: string, count: number) =>
    numbered(count, (n) => `${type} "s${n}" {\n  source = "${source}"\n  path = "s${n}"\n}\n`)
  const readingConfig = (text: string) => ({
    'terragrunt.hcl': `terraform {\n  source = [for n in range(40) : read_terragrunt_config("a.hcl").locals.a][0]\n}\n`,
    'a.hcl': `locals {\n  a = "."\n}\n${text}`,
  })
  const inUnits = (files: HclFilesByPath) => ({
    'terragrunt.stack.hcl': stack('unit', './u', 20),
    'u/terragrunt.hcl': '',
    ...files,
  })
  const names = (count: number) => numbered(count, (n) => `a${n} = 1\n`)

  it.each<[string, HclFilesByPath]>([
    [
      'files that are parsed for each call',
      { 'a.tfcomponent.hcl': stack('stack', './b', 40), 'b/a.tfcomponent.hcl': `# ${'a'.repeat(30_000)}\n` },
    ],
    ['decoded text', { 'main.tf': using('jsondecode(file("a.json"))'), 'a.json': `{"a":"${'a'.repeat(500_000)}"}` }],
    ['decoded objects', { 'main.tf': using('jsondecode(file("a.json"))'), 'a.json': `[${'{},'.repeat(30_000)}{}]` }],
    [
      "the variables that each module of a test's run gets",
      {
        'a.tftest.hcl': `run "r" {\nvariables {\n${names(4_000)}}\n${'module {\nsource = "a/b/c"\n}\n'.repeat(40)}}\n`,
      },
    ],
    ['the blocks of a file that is opened again and again', readingConfig('a {}\n'.repeat(40_000))],
    ['the locals of such a file', readingConfig(`locals {\n${names(4_000)}}\n`)],
    [
      'the files that each unit merges',
      inUnits(Object.fromEntries(Array.from({ length: 1_000 }, (_, n) => [`u/${n}.tf`, '']))),
    ],
    ['the declarations that each unit merges', inUnits({ 'u/main.tf': `locals {\n${names(30_000)}}\n` })],
    [
      'the depth of calls',
      Object.fromEntries(
        Array.from({ length: 210 }, (_, n) => [
          n === 0 ? 'main.tf' : `${n}/main.tf`,
          call(`"${n === 0 ? '.' : '..'}/${n + 1}"`),
        ]),
      ),
    ],
    ['nested stacks', { 'terragrunt.stack.hcl': stack('stack', './s', 60), 's/terragrunt.stack.hcl': '' }],
  ])('counts %s', async (_, files) => {
    expect(formatScanProblems(await scanWithSmallBudget(createTestSourceTree(files)))).toEqual([STOPPED])
  })

  it('has room for many overrides of a call with many arguments', async () => {
    const files = {
      'main.tf': call('"acme/old/aws"', names(3_000)),
      'override.tf': call('"acme/new/aws"').repeat(100),
    }
    const needs = await scanWithSmallBudget(createTestSourceTree(files))
    expect([listRemoteModuleCalls(needs), needs.problems]).toEqual([['acme/new/aws'], []])
  })

  it('ends work that would block the process for long, although steps are left', async () => {
    const include = (n: number) => `include "i${n}" {\n  path = local.costly\n}\n`
    const costly = `${'[for a in range(1000) : '.repeat(2)}a]]`
    const files = { 'terragrunt.hcl': `locals {\n  costly = ${costly}\n}\n${numbered(20, include)}` }
    expect(formatScanProblems(await scanRequirements(files)).at(-1)).toMatch(/reading stopped here.*too much at once/)
  })

  it('has room for a source that comes from 3 MB of JSON', async () => {
    const files = { 'main.tf': using('jsondecode(file("a.json"))'), 'a.json': `{"a":"${'a'.repeat(3_000_000)}"}` }
    const needs = await scanRequirements(files)
    expect([listRemoteModuleCalls(needs), needs.problems]).toEqual([['acme/net/aws'], []])
  })

  it('does not affect another root that shares a module', async () => {
    const tree = createTestSourceTree({
      'costly/main.tf': calls(230, '"acme/net/aws"') + call('"../shared"'),
      'plain/main.tf': call('"../shared"'),
      'shared/main.tf': `# ${'a'.repeat(200_000)}\n${required(1)}`,
    })
    const costly = await scanWithSmallBudget(tree, 'costly')
    expect([costly.calls.length, formatScanProblems(costly)]).toEqual([
      230,
      [expect.stringContaining('the root "costly"')],
    ])
    expect(await scanWithSmallBudget(tree, 'plain')).toMatchObject({ problems: [], providers: [{}] })
  })

  it('grows with the units of a Terragrunt stack, which each run their own init', async () => {
    const needs = await scanWithSmallBudget(
      createTestSourceTree({
        'terragrunt.stack.hcl': numbered(40, (n) => `unit "u${n}" {\n  source = "./unit"\n  path = "u${n}"\n}\n`),
        'unit/terragrunt.hcl': '',
        'unit/main.tf': calls(10, '"acme/net/aws"'),
      }),
    )
    expect(needs.problems).toEqual([])
    expect(listRemoteModuleCalls(needs)).toHaveLength(400)
  })

  it('has room for 30,000 calls by default', async () => {
    const files = { 'main.tf': calls(100, '"./a"'), 'a/main.tf': calls(299, '"acme/net/aws"') }
    const needs = await scanRequirements(files)
    expect([needs.calls.length, needs.problems]).toEqual([29_900, []])
  })
})

describe('what a module declares', () => {
  it('is listed once, however often the module is called', async () => {
    const needs = await scanRequirements({ ...callingLeaf(required(3)), 'leaf/broken.tf': 'oops' })
    expect([needs.providers.length, needs.problems.length]).toEqual([3, 1])
  })

  it('is required if any call of the module is, whichever comes first', async () => {
    const [computed, literal] = [call('"./#{"leaf"}#{""}"', '', 'a'), call('"./leaf"', '', 'b')]
    for (const text of [computed + literal, literal + computed]) {
      const checkout = createTestSourceTree({ 'main.tf': text, 'leaf/main.tf': required(1) })
      // Without `exists`, the files are a package, in which a computed call is optional.
      Reflect.deleteProperty(checkout.files, 'exists')
      expect((await scanWithSmallBudget(checkout)).providers).toContainEqual(
        expect.objectContaining({ optional: false }),
      )
    }
  })
})

describe('the check before publishing', () => {
  const check = (files: HclFilesByPath) => {
    const toFile = (text: string) => ({ size: text.length, read: () => Readable.from([Buffer.from(text)]) })
    const entries = Object.entries(expandInterpolationMarkers(files))
    return validateModuleCode(new Map(entries.map(([path, text]) => [path, toFile(text)])), {})
  }

  it.each([
    ['calls multiply', callingLeaf(calls(1_500, '"acme/net/aws"'))],
    [
      'templates are nested',
      { 'main.tf': `locals {\n  a = ${'"-#{'.repeat(100)}"${'a'.repeat(200_000)}"${'}"'.repeat(100)}\n}\n` },
    ],
  ])('stops if %s, and says that it did not check everything', async (_, files) => {
    expect(await check(files)).toMatchObject({
      errors: [],
      warnings: expect.arrayContaining([expect.stringContaining('not checked')]),
    })
  })
})
