import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { isMirrorError } from '../../../src/base/errors.ts'
import { parseLockFile } from '../../../src/terraform/hcl/lock-file.ts'
import { scanRequirements } from './scan-fixture.ts'

const SIZE = 1_000_000
const fill = (part: string) => part.repeat(Math.floor(SIZE / part.length))
const numbered = (count: number, text: (n: number) => string) =>
  Array.from({ length: count }, (_, n) => text(n)).join('')

/** Texts of about a megabyte that cost a parser more than others. */
const TEXTS: Readonly<Record<string, string>> = {
  'open parentheses': `x = ${fill('(')}`,
  'open templates': `x = "${fill('${"')}`,
  'nested lists': `x = ${'['.repeat(SIZE / 2 - 10)}${']'.repeat(SIZE / 2 - 10)}`,
  'nested blocks': `${'a {\n'.repeat(SIZE / 6 - 10)}${'}\n'.repeat(SIZE / 6 - 10)}`,
  'unclosed blocks': fill('a {\n'),
  'open heredocs': fill('x = <<A\n'),
  garbage: numbered(SIZE, (n) => '!@#$%^&*(){}[]"<>?/|\\'.charAt((n * 7919) % 21)),
  'NUL bytes': fill('\0'),
  'a chain of operators': `module "a" {\n  source = ${fill('1+')}1\n}\n`,
  'strings that double': `locals {\n  a0 = "x"\n${numbered(60, (n) => `  a${n + 1} = "#{local.a${n}}#{local.a${n}}"\n`)}}\nmodule "a" {\n  source = local.a60\n}\n`,
  'lists that double': `locals {\n  a0 = [1]\n${numbered(60, (n) => `  a${n + 1} = concat(local.a${n}, local.a${n})\n`)}}\nmodule "a" {\n  source = local.a60[0]\n}\n`,
  'nested loops': `module "a" {\n  source = ${'[for a in [1, 2, 3, 4] : '.repeat(40)}1${']'.repeat(40)}\n}\n`,
  'many providers': numbered(35_000, (n) => `provider "p${n}" {\n}\n`),
}

/** YAML of almost the largest size that is parsed. */
const YAML_TEXTS: Readonly<Record<string, string>> = {
  'nested brackets': '['.repeat(65_000) + ']'.repeat(65_000),
  'nested dashes': '- '.repeat(65_000),
  'nested keys': `${'[? '.repeat(190)}${'1,'.repeat(64_000)}${']'.repeat(190)}`,
  'a fault in each character': ']'.repeat(130_000),
  'comments after blank lines': `a: |\n    b${'\n'.repeat(65_000)}${'  #\n'.repeat(16_000)}`,
  'a repeated key': 'a:\n'.repeat(43_000),
  'a long key with many aliases': `- &a ${'a'.repeat(60_000)}\n${'- *a : 1\n'.repeat(7_000)}`,
}

/** A parser that is not linear would take minutes. */
const MAX_MS = 2_000

/** The CPU time of this thread while `work` runs. */
async function measureCpuMs(work: () => Promise<unknown>): Promise<number> {
  const before = process.threadCpuUsage()
  await work()
  const { user, system } = process.threadCpuUsage(before)
  return (user + system) / 1_000
}

describe('malicious HCL', () => {
  it('a file that exceeds the total memory limit for expressions is skipped and reported', async () => {
    const dense = (name: string) => `locals {\n  ${name} = [${'a,'.repeat(400_000)}]\n}\n`
    const { problems, providers } = await scanRequirements({
      'a.tf': dense('a'),
      'b.tf': dense('b'),
      'c.tf': 'provider "aws" {}',
    })
    expect(problems).toMatchObject([{ file: 'b.tf', kind: 'unknown', reason: expect.stringContaining('too many') }])
    expect(providers).toHaveLength(1)
  })

  it.each(Object.keys(TEXTS))(
    'HCL with %s is reported within 2 s of CPU time',
    async (name) => {
      const text = TEXTS[name] ?? ''
      const spent = await measureCpuMs(async () => {
        const result = await scanRequirements({ 'main.tf': text })
        expect(result.problems).not.toEqual([])
        expect(result.providers.length).toBeLessThanOrEqual(2_000)
      })
      expect(spent).toBeLessThan(MAX_MS)
    },
    120_000,
  )

  it('a megabyte of malicious JSON is reported within 2 s of CPU time', async () => {
    for (const text of [
      `{"provider":${'['.repeat(SIZE / 2 - 10)}${']'.repeat(SIZE / 2 - 10)}}`,
      `${'{"a":'.repeat(SIZE / 6)}1${'}'.repeat(SIZE / 6)}`,
      `{"a":"${fill('\\n').slice(0, -20)}`,
      fill('['),
    ]) {
      const spent = await measureCpuMs(async () => {
        expect((await scanRequirements({ 'main.tf.json': text })).problems).toHaveLength(1)
      })
      expect(spent).toBeLessThan(MAX_MS)
    }
  }, 120_000)

  it.each(Object.entries(YAML_TEXTS))('YAML with %s takes under 2 s of CPU time', async (_, text) => {
    const main = 'module "a" {\n  source = length(yamldecode(file("a.yaml")))\n}\n'
    expect(await measureCpuMs(() => scanRequirements({ 'main.tf': main, 'a.yaml': text }))).toBeLessThan(MAX_MS)
  })

  it('a configuration or lock file over 1 MB is rejected as too large', async () => {
    const text = '#'.repeat(1_048_577)
    await expect(parseLockFile(text)).rejects.toMatchObject({ code: 'CONFIGURATION_FILE_INVALID' })
    const { problems } = await scanRequirements({ 'main.tf': text, 'other.tf.json': `[${' '.repeat(1_048_576)}]` })
    expect(problems.map(({ file, reason }) => [file, reason.split(':')[0]])).toEqual([
      ['main.tf', 'File too large'],
      ['other.tf.json', 'File too large'],
    ])
  })

  it('the line of the first syntax error is reported, however much garbage follows', async () => {
    const good = numbered(20_000, (n) => `a${n} = 1\n`)
    for (const after of [TEXTS.garbage?.slice(0, 300_000) ?? '', good.replaceAll('a', 'b')]) {
      const { problems } = await scanRequirements({ 'main.tf': `${good})\n${after}` })
      expect(problems.map(({ line }) => line)).toEqual([20_001])
    }
  })

  it('random text never causes an unexpected exception in the configuration or lock file parser', async () => {
    const word = fc.constantFrom(
      ...['terraform', 'required_providers', 'provider', 'resource', 'module', 'source', 'version', 'aws', '"aws"'],
      ...[
        '{',
        '}',
        '[',
        ']',
        '=',
        '"',
        '${',
        '\n',
        '\n',
        ' ',
        '.',
        '1',
        'null',
        '<<A',
        '\\u00',
        '#',
        ',',
        ':',
        '\ufeff',
      ],
    )
    const text = fc.oneof(
      fc.string(),
      fc.array(word, { maxLength: 30 }).map((words) => words.join(' ')),
    )
    await fc.assert(
      fc.asyncProperty(text, fc.constantFrom('main.tf', 'main.tf.json', 'override.tf'), async (input, file) => {
        const result = await scanRequirements({ [file]: input })
        for (const problem of result.problems) {
          expect(problem).toMatchObject({ file, line: expect.any(Number), reason: expect.stringMatching(/./) })
          expect(problem.line).toBeLessThanOrEqual(input.split('\n').length)
        }
        await parseLockFile(input).catch((error: unknown) => {
          if (!isMirrorError(error)) throw error
        })
      }),
      { numRuns: 300, seed: 1 },
    )
  }, 120_000)
})
