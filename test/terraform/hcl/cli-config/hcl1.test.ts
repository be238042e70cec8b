import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { parseHcl1 } from '../../../../src/terraform/hcl/cli-config/hcl1-syntax.ts'
import type { Hcl1Object, Hcl1Value } from '../../../../src/terraform/hcl/cli-config/hcl1-tree.ts'
import { HclFileError } from '../../../../src/terraform/hcl/hcl-file-error.ts'

type Plain = string | readonly Plain[] | { readonly [name: string]: Plain }

const { value } = fc.letrec<{ value: Plain }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 4, withCrossShrink: true },
    fc.string({ unit: 'binary' }).filter((text) => !/[\ufffd\r$]/.test(text)),
    fc.array(fc.string(), { maxLength: 3 }).map((list) => list.map((text) => text.replaceAll('$', ''))),
    fc.dictionary(fc.stringMatching(/^[a-z_][\w.-]{0,8}$/), tie('value'), { maxKeys: 4, noNullPrototype: true }),
  ),
}))

function toNative(plain: Plain, separator: string): string {
  if (typeof plain === 'string') return quote(plain)
  if (Array.isArray(plain)) return `[${plain.map((each) => toNative(each, separator)).join(', ')}]`
  const members = Object.entries(plain).map(([name, each]) => `"${name}" = ${toNative(each, separator)}${separator}`)
  return `{${members.join('')}}`
}

function quote(text: string): string {
  const escaped = text.replaceAll(/[\\"]/g, String.raw`\$&`).replaceAll('\n', String.raw`\n`)
  return `"${escaped}"`
}

function toPlain(read: Hcl1Value): Plain {
  if (read.kind === 'object')
    return Object.fromEntries(read.items.map((item) => [item.keys.join(), toPlain(item.value)]))
  return read.kind === 'list' ? read.values.map(toPlain) : read.text
}

const only = ({ items }: Hcl1Object) => items.map((item) => toPlain(item.value))

describe('parseHcl1', () => {
  test('parses generated HCL 1 values correctly, on one line or many', () => {
    fc.assert(
      fc.property(value, fc.constantFrom(' ', ',', '\n', '\r\n\t', ' /* { */ ', ' # "\n'), (plain, separator) => {
        const { root, isJson } = parseHcl1(`x = ${toNative(plain, separator)}`)
        expect([isJson, only(root)]).toEqual([false, [plain]])
      }),
    )
  })

  test('parses arbitrary text, or rejects it with a valid line number', () => {
    const parts = fc.constantFrom(
      '{',
      '}',
      '[',
      ']',
      '=',
      ':',
      ',',
      '"',
      'a',
      '1',
      ' ',
      '\n',
      '<<A\n',
      'A\n',
      '/*',
      '\\',
      '$',
    )
    fc.assert(
      fc.property(fc.array(fc.oneof(parts, fc.string({ unit: 'binary' })), { maxLength: 40 }), (chunks) => {
        const text = chunks.join('')
        const fault = findParseError(text)
        const lines = text.split('\n').length
        if (fault !== undefined) expect(fault.line).toSatisfy((line: number) => line >= 1 && line <= lines)
      }),
      { numRuns: 2_000 },
    )
  })

  test.each(['[', '{"a":', 'a {', 'x = [', '<<A\n', '/*', '"${{', '# \n', '\\'])(
    'handles a megabyte of repeated %j within 5 s of CPU time',
    (part) => {
      const text = part.repeat(Math.floor(1_000_000 / part.length))
      const before = process.threadCpuUsage().user
      findParseError(text)
      expect((process.threadCpuUsage().user - before) / 1_000).toBeLessThan(5_000)
    },
  )
})

/** Rethrows any error that is not a `HclFileError`. */
function findParseError(text: string): HclFileError | undefined {
  try {
    parseHcl1(text)
    return undefined
  } catch (error) {
    if (error instanceof HclFileError) return error
    throw error
  }
}
