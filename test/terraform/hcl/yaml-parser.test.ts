import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { sampleClients } from '../../clients.ts'
import { createWorkspace } from '../../fixtures/terraform-cli.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { formatScanProblems, listRemoteModuleCalls, scanRequirements } from './scan-fixture.ts'

const REJECTED = 'rejected'
const numbered = (count: number, text: (n: number) => string) => Array.from({ length: count }, (_, n) => text(n))
const LARGE_ANCHOR = `a: &a { ${numbered(1_000, (n) => `k${n}: 1`).join(', ')} }`

/** Each text, and its value in clients. The cases about indentation fail if the library's private methods change. */
const TEXTS: readonly (readonly [string, string, unknown])[] = [
  ['brackets that close at the level of their key', 'a: [{\n  b: 1\n}]\nc: 2', { a: [{ b: 1 }], c: 2 }],
  ['the same with CRLF', 'a: [{\r\n  b: 1\r\n}]\r\nc: 2\r\n', { a: [{ b: 1 }], c: 2 }],
  ['unindented lines in brackets', 'a:\n  - [b,\nc\nd]\n  - {\n"e": 1}', { a: [['b', 'c d'], { e: 1 }] }],
  ['tabs in brackets', 'a: [\n\t1,\n\t2\n]', { a: [1, 2] }],
  ['unindented lines in quotes', 'a:\n  b: "c\nd"\n  e: \'f\ng\'', { a: { b: 'c d', e: 'f g' } }],
  [
    'indentation that counts again afterward',
    'a:\n  ["b"]\nc:\n  "d": |\n    e\n  f: g\nh: 1',
    { a: ['b'], c: { d: 'e\n', f: 'g' }, h: 1 },
  ],
  ['comments without a space', 'a: "b"# c\nd: [1,# e\n 2]# f', { a: 'b', d: [1, 2] }],
  [
    'indented comments',
    'a: [1]\n\n  # b\nc:\n  - "d"\n     # e\n  - f: 1\n      # g\nh: 1\n  # i',
    { a: [1], c: ['d', { f: 1 }], h: 1 },
  ],
  ['a version directive', '%YAML 1.1\n---\na: [010, 1:30]', { a: [10, '1:30'] }],
  ['keys that are not strings', '{ 1.50: a, yes: b }', { '1.5': 'a', true: 'b' }],
  ['merges, of which the last wins', 'a: { b: 1, c: 1, <<: { b: 2, c: 2, d: 2 }, c: 3 }', { a: { b: 2, c: 3, d: 2 } }],
  ['an anchor that is defined again', '[&a [&b 1], &b 2, *a, *b]', [[1], 2, [1], 2]],
  [
    '1,000 uses of an anchor in a large file',
    `- &a { b: 1 }\n${`- <<: *a # ${'x'.repeat(100)}\n`.repeat(1_000)}`,
    Array(1_001).fill({ b: 1 }),
  ],
  ['a repeated end of the document', 'a: 1\n...\n...\n# b\n...\n', { a: 1 }],
  ['tabs after a key, a value and enough spaces', 'a:\tb\t\n \t\nc: |\n  d\n  \te\n', { a: 'b', c: 'd\n\te\n' }],
  ['? and : where clients allow them', 'a: b?c\nd: :e\nf: ["?", g:h]', { a: 'b?c', d: ':e', f: ['?', 'g:h'] }],
  ['standard tags', '!!map { a: !!seq [!!str b, !!int 2] }', { a: ['b', 2] }],
  ['an escaped single quote', String.raw`["b\'", "c\\'", "d\\/"]`, ["b'", "c\\'", 'd\\/']],
  ['a lone dash in brackets', '- [-, a, -]\n- {-}\n-', [['-', 'a', '-'], { '-': null }, null]],
  ['a colon before a space or after quotes', '[{a: , b: 1}, {"c":[1]}]', [{ a: null, b: 1 }, { c: [1] }]],
  ['a key << with a tag', '{ !!str <<: { a: 1 }, "<<": { b: 2 } }', { '<<': { a: 1 }, b: 2 }],
  ['numbers', '[0x1F, 0o17, 1e3, .5, 1_0, !!float 1, !!int "02"]', [31, 15, 1000, 0.5, '1_0', 1, '02']],
  ['binary data', 'a: !!binary |\n  YW\n  I=\n', { a: 'YW\nI=\n' }],
  [
    'dates',
    '[2024-1-5, 2024-01-05 1:02:03.5, 2024-01-05t01:02:03+05:30, 2024-01-05T01:02:03-00:00]',
    ['2024-01-05T00:00:00Z', '2024-01-05T01:02:03Z', '2024-01-05T01:02:03+05:30', '2024-01-05T01:02:03Z'],
  ],
  [
    'texts that only look like dates',
    '["2024-01-05", 2024-02-30, 2024-01-05T01:02:03, 2024-01-05-rc1]',
    ['2024-01-05', '2024-02-30', '2024-01-05T01:02:03', '2024-01-05-rc1'],
  ],
  ['empty block scalars', 'a: |\nb: >-\n\nc: |+\n\nd: |+\n ', { a: null, b: null, c: '\n', d: null }],
  ['block scalars with one word', '- |-\n  1.10\n- >-\n  yes\n- |\n  1.10\n', ['1.1', 'true', '1.10\n']],
  ['a block scalar that ends the file', 'a: |\n  b\n  c', { a: 'b\nc' }],
  ['a folded scalar that ends the file', 'a: >+\n  b\n  c', { a: 'b c' }],
  ['a block scalar before a last line of indentation', 'a: |+\n  b\n  ', { a: 'b\n' }],
  ['a block scalar that ends with spaces', 'a: |\n  b\n    ', { a: 'b\n  ' }],
  ['a last line of spaces after a stated indentation', 'a: |2\n    b\n    \nc: 1', { a: '  b\n  \n', c: 1 }],
  ['anchors on the line before a map', 'a: &b\n  c: 1\nd:\n  &e\n  <<: *b', { a: { c: 1 }, d: { c: 1 } }],
  ['a second document with only an anchor', 'a: 1\n...\n&b', REJECTED],
  ['an empty document', '---\n', null],
  ['an empty text', '', REJECTED],
  ['only comments', '# nothing\n', REJECTED],
  ['two documents', 'a: 1\n---\nb: 2', REJECTED],
  ['a second document that is empty', 'a: 1\n---\n', REJECTED],
  ['a second document without a start', 'a: 1\n...\nb: 2', REJECTED],
]

/** Texts that the mirror cannot parse, and their values in clients. */
const UNPARSED: typeof TEXTS = [
  ['a colon before a comma', '[a:, b]', ['a:', 'b']],
  ['a colon before a bracket', '{a:[b]}', REJECTED],
  ['a block scalar with only spaces', 'a: |1\n   \n', { a: '  \n' }],
  ['a line separator', 'a: 1 # b\u2028c: 2', { a: 1, c: 2 }],
  ['a control character', 'a: 1 # \x1b', REJECTED],
  ['invalid binary data', 'a: !!binary YQ=', REJECTED],
  ['a number that does not fit its tag', 'a: !!int 1.2.3', REJECTED],
  ['a date that does not fit its tag', 'a: !!timestamp 2024-02-30', REJECTED],
  ['NaN', 'a: .nan', REJECTED],
  ['a hexadecimal number of over 64 bits', 'a: 0x10000000000000000', REJECTED],
  ['an escaped slash', String.raw`a: "\/"`, REJECTED],
  ['an escaped surrogate pair', String.raw`a: "\ud83d\ude00"`, REJECTED],
  ['a dot in the name of an anchor', 'a: &b.c 1', REJECTED],
  ['an alias as a key', 'a: &b c\n*b : 1', REJECTED],
  ['an alias of a key', '&a b: *a', REJECTED],
  ['an alias inside an anchor that is defined again', '[&a 1, &a [*a]]', REJECTED],
  ['a directive for YAML 1.2', '%YAML 1.2\n---\na: 1', REJECTED],
  ['a block scalar without indentation', '|\na', REJECTED],
  ['an end before any document', '...\n', REJECTED],
  ['text after a key without a colon', '? "a" b', REJECTED],
  ['an open bracket', 'a: [1,\nb: 2', REJECTED],
  ['an open quote', 'a: "b\nc: 2', REJECTED],
  ['the end of a document in brackets', 'a: [1,\n---\n2]', REJECTED],
  ['an alias inside its anchor', '&a [*a]', REJECTED],
  ['a merged number', 'a: { <<: 1 }', REJECTED],
  ['a line with only a tab', 'a: 1\n\t\nb: 2', REJECTED],
  ['a tab before a comment', 'a: "b"\n  \t# c\nd: 2', REJECTED],
  ['a tab after a dash', '-\ta', REJECTED],
  ['an unquoted ? in brackets', 'a: [b?ref=c]', REJECTED],
  ['a leading colon in brackets', 'a: [:b]', REJECTED],
  ['a tab at the start of a block of text', 'a: |\n  \tb', REJECTED],
  ['a tag that does not fit its value', 'a: !!int b', REJECTED],
  ['a line break before the colon of a key', '{ a\n: b }', REJECTED],
  ['a line break after the tag of a key', '{ !!str\n a: b }', REJECTED],
  ['an unknown tag', 'a: !Ref b', REJECTED],
  ['an unknown tag on a list', 'a: !Join [b]', REJECTED],
  ['a list as a key', '{ [a]: b }', REJECTED],
]

function scanYaml(text: string) {
  const source = `try(jsonencode(yamldecode(file("#{path.module}/a.yaml"))), jsonencode("${REJECTED}"))`
  return scanRequirements({ 'main.tf': `module "m" {\n  source = ${source}\n}\n`, 'a.yaml': text })
}

describe('yamldecode', () => {
  it.each(TEXTS)('reads %s as clients do', async (_, text, value) => {
    const needs = await scanYaml(text)
    expect(formatScanProblems(needs)).toEqual([])
    expect(listRemoteModuleCalls(needs).map((json) => JSON.parse(json))).toEqual([value])
  })

  it.each(UNPARSED)('reports %s as not covered, even inside try()', async (_, text) => {
    const needs = await scanYaml(text)
    expect(needs.problems).toMatchObject([{ kind: 'unknown', remedy: expect.stringContaining('YAML') }])
    expect(listRemoteModuleCalls(needs)).toEqual([])
  })

  it.each<[string, (depth: number) => string]>([
    ['brackets', (depth) => `${'['.repeat(depth)}1${']'.repeat(depth)}`],
    ['braces', (depth) => `${'{a: '.repeat(depth)}1${'}'.repeat(depth)}`],
    ['dashes', (depth) => `${'- '.repeat(depth)}1`],
    ['indentation', (depth) => `${numbered(depth, (n) => `${' '.repeat(n)}a:`).join('\n')} 1`],
  ])('reads 200 levels of %s, and reports deeper nesting even inside try()', async (_, nest) => {
    expect(formatScanProblems(await scanYaml(nest(200)))).toEqual([])
    expect((await scanYaml(nest(202))).problems).toMatchObject([
      { kind: 'unknown', reason: expect.stringContaining('nested more than 200 levels deep') },
    ])
  })

  it.each([
    ['can(yamldecode("[1"))', []],
    ['can(yamldecode(file("missing.yaml")))', ['false']],
    ['can(jsondecode("[1"))', ['false']],
  ])('%s has a value only if clients certainly agree', async (test, calls) => {
    const unit = `terraform {\n  source = "tfr:///a/b/c?version=#{${test}}"\n}\n`
    const needs = await scanRequirements({ 'terragrunt.hcl': unit })
    expect(needs.calls.map(({ version }) => version)).toEqual(calls)
  })

  it.runIf(hasPrograms('terraform')).each(sampleClients())(
    'gives the same values in the real $name',
    async ({ program }) => {
      await using client = await createWorkspace({ providers: {}, cliConfig: '', program })
      const all = [...TEXTS, ...UNPARSED]
      const values = `[for text in jsondecode(file("texts.json")) : try(yamldecode(text), "${REJECTED}")]`
      await writeFile(join(client.dir, 'texts.json'), JSON.stringify(all.map(([, text]) => text)))
      await writeFile(join(client.dir, 'values.tf'), `output "all" {\n  value = ${values}\n}\n`)
      const applied = await client.run(['apply', '-auto-approve'])
      expect(applied.code, applied.output).toBe(0)
      const { stdout } = await client.run(['output', '-json', 'all'])
      expect(JSON.parse(stdout)).toEqual(all.map(([, , value]) => value))
    },
  )

  describe('with a list after <<, which only go-cty-yaml 1.2 accepts', () => {
    const DECODE = 'yamldecode("m: {<<: [{ a: 1, b: 1 }, { a: 2 }]}")'
    const scanSource = (source: string) =>
      scanRequirements({ 'main.tf': `locals {\n  all = ${DECODE}\n}\nmodule "m" {\n  source = ${source}\n}\n` })

    it.each([`${DECODE}.m`, 'try(local.all.m, {})', `try({}.a, ${DECODE}.m)`])(
      'lets the last map win in %s, where older clients fail',
      async (value) => {
        expect(listRemoteModuleCalls(await scanSource(`jsonencode(${value})`))).toEqual(['{"a":2,"b":1}'])
      },
    )

    it.each([`try(${DECODE}.m.a, 3)`, `can(${DECODE})`, `try(try({}.a, ${DECODE}.m.a), 3)`])(
      'reports %s as not covered, because older clients get another value',
      async (value) => {
        const needs = await scanSource(`"#{local.all.m.a}#{${value}}"`)
        expect(needs.problems).toMatchObject([{ kind: 'unknown', remedy: expect.stringContaining('one << for each') }])
        expect(listRemoteModuleCalls(needs)).toEqual([])
      },
    )
  })

  it.each([
    ['lists', ['a0: &a0 [x]', ...numbered(60, (n) => `a${n + 1}: &a${n + 1} [*a${n}, *a${n}]`)]],
    ['merges', [LARGE_ANCHOR, 'b:', ...numbered(1_000, () => '- <<: *a')]],
    ['nested merges', [LARGE_ANCHOR, 'b:', ...numbered(10, () => `- ${'{ <<: '.repeat(100)}*a${' }'.repeat(100)}`)]],
  ])('reports an alias bomb of %s, even inside try()', async (_, lines) => {
    const { problems } = await scanYaml(lines.join('\n'))
    expect(problems).toMatchObject([{ kind: 'unknown', reason: expect.stringContaining('too long to evaluate') }])
  })
})
