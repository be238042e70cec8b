import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import fc from 'fast-check'
import { describe, expect, it, vi } from 'vitest'
import { EMPTY_EVALUATION_SCOPE, evaluateExpression } from '../../../src/terraform/hcl/evaluation.ts'
import { parseHclExpression } from '../../../src/terraform/hcl/expression-syntax.ts'
import { createRequirementScan } from '../../../src/terraform/hcl/requirement-scan.ts'
import { scanRootRequirements } from '../../../src/terraform/hcl/root-requirements.ts'
import { parseHostname } from '../../../src/terraform/protocol/hostname.ts'
import { findPrograms } from '../../clients.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { BASE_ENV } from '../../programs.ts'
import { createTestSourceTree, formatScanProblems, listRemoteModuleCalls, scanRequirements } from './scan-fixture.ts'

const quote = (text: string) => JSON.stringify(text).replaceAll('{', '\\u007b')
const words = (text: TemplateStringsArray) => String.raw(text).trim().split(/\s+/)
const resultOf = (expression: string) => evaluateExpression(parseHclExpression(expression), EMPTY_EVALUATION_SCOPE)

const PATTERNS = words`
  [a-z]+ a* a*? (a)|(b) (a*)+ (|a)* a|ab ^ $ (?m)^.|$ (?s).+ (?U)a+ (?i)É|A \b \B . \s \w+ \pL+ \p{Greek} [[:digit:]]+
  \Aa \d\z \Q.\E \Q. \x{1F600} \141 a{,2} a{2} [^$]*[$]{ []a] v(\d+)\.(\d+)(-rc)? (?P<n>a)(?P<m>x)? (?<n>b) (?P<n>a)(b)
  (?P<__proto__>a) (?P<01>a) (?P<2>a) ( ) * {2} a** a{1001} [b-a] (?=a) (?<=a)b (a)\1 \Z \C (?x)a
`
const REPLACEMENT = '<$0|$1|$1x|#{1}x|$2|$01|$n|#{n}|$né|$$1|#{|#{}|$&|\\1|$constructor|$__proto__>$'.replaceAll(
  '#',
  '$',
)
const PIECES = words`a a b B é 😀 . * + ? | ( ) (a|b) (b*) (?:a|) [^a] ^ $ \b \B {2} {0,2} (?i) (?m) (?s) (?U) \W`
const joined = (pieces: string[]) => fc.string({ unit: fc.constantFrom(...pieces), maxLength: 7 })

const EXPRESSIONS = [
  ...[
    ...['', ...PATTERNS].flatMap((pattern) => ['', 'aab é😀λ\u00a0\r\nv1.20'].map((text) => [pattern, text] as const)),
    ...fc.sample(fc.tuple(joined(PIECES), joined([...'aabAé😀 \n'])), 200),
  ].flatMap(([pattern, text]) => [
    `regex(${quote(pattern)}, ${quote(text)})`,
    `regexall(${quote(pattern)}, ${quote(text)})`,
    `replace(${quote(text)}, ${quote(`/${pattern}/`)}, ${quote(REPLACEMENT)})`,
  ]),
  ...words`
    can(regex("a","b")) can(regex("","")) can(regexall("(","")) regex(1,212) regex("a",null) regex("a",["a"]) regex("a")
    replace("a/b","/","$0") replace("a😀","","-") replace("","","-")
    range() range(0) range(3) range(-2) range(1,"3") range(3,1) range(1,6,2) range(1,2,-3) range(1,2,0) range(1,1,-1)
    range(1,1,0) range(1,2,3,4) length(range(1024)) range(1025)
  `,
].map((expression) => `jsonencode(try(${expression}, "error"))`)

describe('regular expressions in HCL', () => {
  for (const client of ['terraform', 'tofu']) {
    it.runIf(hasPrograms(client))(
      `regex, regexall, replace and range give the same results as in ${client} console`,
      () => {
        writeFileSync('main.tf', `locals {\n  all = [${EXPRESSIONS.join(',\n')}]\n}\n`)
        const output = execFileSync(findPrograms(client)[0] ?? client, ['console'], {
          input: 'base64encode(jsonencode(local.all))',
          env: { ...BASE_ENV, CHECKPOINT_DISABLE: '1' },
          encoding: 'utf8',
          timeout: 120_000,
        })
        const real: string[] = JSON.parse(Buffer.from(JSON.parse(output), 'base64').toString())
        const results = EXPRESSIONS.map((text, index) => ({ text, ours: resultOf(text), theirs: real[index] }))
        expect(results.filter(({ ours, theirs }) => ours !== theirs)).toEqual([])
      },
    )
  }

  it('a Terragrunt unit can derive its source from its path with regexall()', async () => {
    const source = '"tfr://example.test/acme/#{regexall("[a-z]+", get_path_from_repo_root())[1]}/aws?version=1.0.0"'
    const files = { 'live/app-01/terragrunt.hcl': `terraform {\n  source = ${source}\n}\n` }
    expect(listRemoteModuleCalls(await scanRequirements(files, 'live/app-01'))).toEqual([
      'example.test/acme/app/aws 1.0.0',
    ])
  })

  it('an invalid pattern is reported without its text, which may be a secret', async () => {
    const needs = await scanRequirements({ 'main.tf': 'module "m" {\n  source = regex("(secret", "")\n}\n' })
    expect(formatScanProblems(needs)).toEqual([
      'main.tf:2: the source of "m" cannot be evaluated: a regular expression is invalid: missing closing )',
    ])
  })

  it.each([
    ['backtracking', '(a+)+$', `${'a'.repeat(10_000)}b`],
    ['optimizing', `^${Array.from({ length: 490 }, (_, n) => `${String.fromCharCode(0x4e00 + n)}?`).join('')}$`, 'a'],
  ])('a pattern that makes %s expensive does not block the process', (_, pattern, text) => {
    const before = process.threadCpuUsage()
    for (let run = 0; run < 5; run++) expect(resultOf(`can(regex(${quote(pattern)}, ${quote(text)}))`)).toBe(false)
    expect(process.threadCpuUsage(before).user / 1_000).toBeLessThan(1_000)
  })

  it('canceling a scan stops it before the regular expression of the next module block', async () => {
    const job = new AbortController()
    const scan = createRequirementScan({
      client: 'tofu',
      defaultOrigin: parseHostname('example.test'),
      signal: job.signal,
    })
    const report = vi.spyOn(scan.requirements.problems, 'push').mockImplementation((...problems) => {
      if (problems.length > 0) job.abort(new Error('canceled'))
      return 0
    })
    const blocks = ['a', 'b'].map((name) => `module "${name}" {\n  source = regex("a", "")\n}\n`)
    await expect(
      scanRootRequirements({ tree: createTestSourceTree({ 'main.tf': blocks.join('') }), path: '' }, scan),
    ).rejects.toThrow('canceled')
    expect(report.mock.calls.flat()).toHaveLength(1)
  })

  it.each([
    ['a repeated group name', '(?P<n>a)|(?P<n>b)', 'a', '', 'repeats a group name'],
    ['an alias of a class', '\\p{Letter}', 'a', '', 'unknown Unicode class'],
    ['a long pattern', 'a'.repeat(4_097), '', '', 'longer than'],
    ['many repetitions', 'a{0,1000}'.repeat(100), '', '', 'too long'],
    ['a large repeated group', `(?:${'a?'.repeat(100)}){1000}`, '', '', 'too long'],
    ['many Unicode classes', '\\pL'.repeat(1_000), '', '', 'too long'],
    ['wide ranges that ignore case', `(?i)${'[B-\\x{1e900}]'.repeat(100)}`, '', '', 'too long'],
    ['searches that each read the whole text', 'a*b|a', 'a'.repeat(10_000), '', 'too long'],
    ['many groups', '(a?)'.repeat(500), 'a'.repeat(500), '', 'too long'],
    ['a huge result', '.+', 'a'.repeat(10_000), '$0'.repeat(10_000), 'too large'],
  ])(
    'a regular expression with %s is unknown even in try(), because clients may accept it',
    (_, pattern, text, replacement, reason) => {
      expect(() => resultOf(`try(replace(${[text, `/${pattern}/`, replacement].map(quote)}), "")`)).toThrow(reason)
    },
  )
})
