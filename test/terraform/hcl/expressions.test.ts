import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { createWorkspace, terraformAvailable } from '../../fixtures/terraform-cli.ts'
import {
  expandInterpolationMarkers,
  formatScanProblems,
  type HclFilesByPath,
  listRemoteModuleCalls,
  scanRequirements,
} from './scan-fixture.ts'

const call = (source: string, more = '') => `module "m" {\n  source = ${source}\n  ${more}\n}\n`

const LONG = 'a'.repeat(100_000)

/** Expressions, and the strings that they stand for. */
const VALUES: Readonly<Record<string, string>> = {
  '"a#{1 + 2 * 3 - 8 / 4 % 3}b#{-1.5}"': 'a5b-1.5',
  '!(1 < 2) || 2 >= 2 && "a" != "b" ? "yes" : "no"': 'yes',
  '"%{ for k, v in { b = 2, a = 1 } ~} #{k}#{v}%{ if v == 1 },%{ endif }%{ endfor }"': 'a1,b2',
  '"a #{~ "b" ~} c$#{d}%%{e}\\u00e4"': 'abc#{d}%{e}ä',
  'jsonencode(<<E\na\n  %{~ if true ~}\n  b\n\n%{~ endif ~}\n\nc\nE\n)': '"a\\n  b\\n\\nc\\n"',
  'jsonencode({ b = sort(distinct(flatten([["y", ["x"]], "y"]))), a = values({ d = "<", c = tobool("true") }) })':
    '{"a":[true,"\\u003c"],"b":["x","y"]}',
  'jsonencode(yamldecode("{a: 1, a: [yes, Off, \'no\', true]}"))': '{"a":[true,false,"no",true]}',
  'try(slice(["a"], 0, 2)[0], element([], 0), "b")': 'b',
  '<<E\nnet\nE\n': 'net',
  '{ a = { "b" = ["x", "y"] } }.a["b"].1': 'y',
  '[for n, v in ["a", "b", "c"] : upper(v) if n != 1][1]': 'C',
  'join("", { for v in ["a1", "a2"] : substr(v, 0, 1) => v... }.a)': 'a1a2',
  'format("%s/%d%%", ["a", 1]...)': 'a/1%',
  'try({}.a, [][0], "c")': 'c',
  'try({ a = "a", b = { c = {}.d } }.a, "e")': 'e',
  'try({ for k, v in { a = { b = "b" }, c = {} } : k => v.b }, { a = "d" }).a': 'd',
  'tostring(can({ a = [][0] }))': 'false',
  'try({ a = "a", b = try({}.c, 1), d = true ? 1 : {}.e }.a, "f")': 'a',
  'can({}.a) ? "a" : coalesce("", null, "b")': 'b',
  'lookup(merge({ a = "1" }, null, { a = "2" }), "a", "x")': '2',
  'element(concat(split("/", "a/b"), compact(["", "c"])), 5)': 'c',
  'replace(trimsuffix(trimprefix("v1.2.x", "v"), ".x"), ".", "-")': '1-2',
  'yamldecode("a: [x]").a[jsondecode("0")]': 'x',
  '"#{basename(dirname("a/b/c"))}#{length(keys({ a = 1 }))}#{contains(slice(reverse([1, 2]), 0, 1), 2)}"': 'b1true',
  'join(" ", [for path in ["/a/b/c/../..", "a/b/", "a//b/./c", "../a/../..", "/../a", "/", "a", ""] : dirname(path)])':
    '/a/b a/b a/b .. / / . .',
  'join(" ", [for path in ["a/b/", "a/..", "//", ""] : basename(path)])': 'b .. / .',
}

describe('a constant expression', () => {
  it.each(Object.entries(VALUES))('the expression %j evaluates to %j', async (expression, value) => {
    const needs = await scanRequirements({ 'main.tf': call(expression) })
    expect([listRemoteModuleCalls(needs), needs.problems]).toEqual([
      Object.values(expandInterpolationMarkers({ value })),
      [],
    ])
  })

  it.skipIf(terraformAvailable() === undefined)(
    'the test expressions evaluate to the same values in the real client',
    async () => {
      await using terraform = await createWorkspace({ providers: {}, cliConfig: '' })
      const items = Object.keys(VALUES).map((expression) => `trimspace(${expression})`)
      const { text = '' } = expandInterpolationMarkers({
        text: `output "all" {\n  value = [${items.join(',\n')}]\n}\n`,
      })
      await writeFile(join(terraform.dir, 'values.tf'), text)
      const applied = await terraform.run(['apply', '-auto-approve'])
      expect(applied.code, applied.output).toBe(0)
      const { output } = await terraform.run(['output', '-json', 'all'])
      expect(JSON.parse(output)).toEqual(Object.values(expandInterpolationMarkers(VALUES)))
    },
  )
})

describe('a computed module source or version', () => {
  const variable = 'variable "v" {\n  default = "1.0.0"\n}\n'
  const versioned = variable + call('"a/b/c"', 'version = var.v')

  it.each<[string, HclFilesByPath, string]>([
    ['a variable default', { 'main.tf': versioned }, '1.0.0'],
    ['terraform.tfvars', { 'main.tf': versioned, 'terraform.tfvars': 'v = "2.0.0"', 'x.tfvars': 'v = "9"' }, '2.0.0'],
    [
      'the last .auto.tfvars',
      {
        'main.tf': versioned,
        'terraform.tfvars': 'v = "2"',
        'a.auto.tfvars': 'v = "3"',
        'b.auto.tfvars.json': '{"v":"4"}',
      },
      '4',
    ],
    ['an override file', { 'main.tf': versioned, 'override.tf': variable.replace('1.0.0', '5') }, '5'],
    ['the argument of its caller', { 'main.tf': call('"./sub"', 'v = "#{2 * 3}"'), 'sub/main.tf': versioned }, '6'],
    [
      'a local beside unknown ones',
      {
        'main.tf': call('"a/b/c"', 'version = local.all.v'),
        'l.tf': 'locals {\n  all = { id = aws_x.y.id, v = "7" }\n}',
      },
      '7',
    ],
    [
      'a file',
      { 'main.tf': call('"a/b/c"', 'version = yamldecode(file("#{path.module}/v.yaml")).v'), 'v.yaml': 'v: "8"' },
      '8',
    ],
  ])('a module version can come from %s', async (_, files, version) => {
    expect(listRemoteModuleCalls(await scanRequirements(files))).toEqual([`a/b/c ${version}`])
  })

  it('a version expression is evaluated separately for each call of its module', async () => {
    const twice = call('"./sub"', 'v = "2"') + call('"./sub"').replace('"m"', '"n"')
    expect(listRemoteModuleCalls(await scanRequirements({ 'main.tf': twice, 'sub/main.tf': versioned }))).toEqual([
      'a/b/c 2',
      'a/b/c 1.0.0',
    ])
  })

  it.each([
    ['var.other', 'var.other has no default'],
    ['try(data.x.y.z, "a/b/c")', 'it refers to data'],
    ['timestamp()', 'it calls timestamp()'],
    ['constructor()', 'it calls constructor()'],
    ['local.loop', 'it refers to itself'],
    ['regex("b", "a")', 'regex() does not find a match'],
  ])('the module source %s is reported as unknown, and providers are still found', async (source, reason) => {
    const needs = await scanRequirements({
      'main.tf': `${call(source)}locals {\n  loop = local.loop\n}\nprovider "aws" {}\n`,
    })
    expect(needs.problems).toMatchObject([
      { file: 'main.tf', line: 2, kind: 'unknown', reason: expect.stringContaining(reason) },
    ])
    expect([needs.calls.length, needs.providers.length]).toEqual([0, 1])
  })

  it.each([
    ['a long literal', `strcontains("${LONG}", "b")`],
    ['the long elements of a list', 'contains(local.texts, "b")'],
    ['the long keys of an object', 'length(keys(local.byText)) == 0'],
    ['lists that are spread', 'contains(local.pair...)'],
    ['a search for a long text', `i == 0 && strcontains("${LONG}", "${LONG.slice(60_000)}b")`],
  ])('the work on %s counts toward the limit of an evaluation', async (_, condition) => {
    const locals = `texts = ["${LONG}"]\nbyText = { "${LONG}" = 1 }\npair = [range(1000), "b"]`
    const source = `join("", [for i in range(1000) : "" if ${condition}])`
    const needs = await scanRequirements({ 'main.tf': `${call(source)}locals {\n${locals}\n}\n` })
    expect(formatScanProblems(needs)).toEqual([expect.stringContaining('too long to evaluate')])
  })

  it('a variable does not fall back to its default if the caller passes an unknown value', async () => {
    const needs = await scanRequirements({ 'main.tf': call('"./sub"', 'v = aws_x.y.id'), 'sub/main.tf': versioned })
    expect([listRemoteModuleCalls(needs), formatScanProblems(needs)]).toEqual([
      [],
      [expect.stringMatching(/^sub\/main.tf:6: /)],
    ])
  })
})
