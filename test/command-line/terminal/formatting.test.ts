import { describe, expect, test } from 'vitest'
import { formatTerminalLabeledValues } from '../../../src/command-line/terminal/labeled-values.ts'
import {
  formatTerminalJson,
  formatTerminalLines,
  sanitizeForTerminal,
} from '../../../src/command-line/terminal/sanitize.ts'
import { TextTable } from '../../../src/command-line/terminal/table.ts'
import { formatSeconds, formatTimeAgo } from '../../../src/command-line/terminal/time-format.ts'
import { AdminApiError } from '../../../src/operator/api/errors.ts'
import { parseMirrorErrorBody } from '../../../src/terraform/protocol/mirror-error.ts'

test('control characters are replaced before text is printed to a terminal', () => {
  expect(sanitizeForTerminal('a\u001b[31mb\u009bc\r\u0007d\u202ee\nf\tg')).toBe(
    'a\ufffd[31mb\ufffdc \ufffdd\ufffde f\ufffdg',
  )
  expect(sanitizeForTerminal('größer ✓ 日本')).toBe('größer ✓ 日本')
})

const LINE_BREAKS = ['\n', '\r', '\r\n', '\v', '\f', '\u0085', '\u2028', '\u2029']

test.each(LINE_BREAKS)('a value with the line break %j stays on its line', (lineBreak) => {
  const value = `a${lineBreak}b`
  expect(formatTerminalLines(value)).toBe('a b\n')
  expect(formatTerminalLines([value, ''], '> ')).toBe('> a b\n> \n')
  expect(formatTerminalJson({ value })).toMatch(/^[ -~]+$/)
  expect(JSON.parse(formatTerminalJson({ value }))).toEqual({ value })
})

test.each([
  ['::error::text', '\ufffd:error::text'],
  ['    ::warning file=a::text', '    \ufffd:warning file=a::text'],
  ['\n::stop-commands::x', ' \ufffd:stop-commands::x'],
  ['from ###[error]text', 'from #\ufffd#[error]text'],
  ['from ##vso[task.complete]', 'from \ufffd#vso[task.complete]'],
  ["from ##teamcity[buildStatus text='a']", "from \ufffd#teamcity[buildStatus text='a']"],
])('%j is not printed as a command for a CI runner', (value, shown) => {
  expect(sanitizeForTerminal(value)).toBe(shown)
  expect(formatTerminalJson(value)).not.toMatch(/##\w*\[/)
  expect(JSON.parse(formatTerminalJson(value))).toBe(value)
})

test.each(['::1  git::https://example.com/a', '::ffff:10.0.0.1  s3::bucket', '## Title'])(
  '%j only resembles a command for a CI runner, and is printed as it is',
  (line) => expect(sanitizeForTerminal(line)).toBe(line),
)

test("the text of a mirror's error is one line, although errors can have several", () => {
  const problem = { code: 'NOT_CACHED', error: 'a\nb', problems: ['c\nd'], request_id: '1' }
  expect(new AdminApiError(404, problem).message).toBe('a b (NOT_CACHED, request 1)\nc d')
  expect(parseMirrorErrorBody(Buffer.from(JSON.stringify(problem)))?.text).toBe('a b')
})

describe('TextTable', () => {
  const columns = [
    { title: 'NAME', cell: ([name]: [string, number]) => name },
    { title: 'N', align: 'right' as const, cell: ([, number]: [string, number]) => String(number) },
  ]

  test('prints the header once, aligns the columns, and leaves no trailing spaces', () => {
    const table = new TextTable(columns)
    expect(
      table.format([
        ['a', 5],
        ['bbbbbb', 500],
      ]),
    ).toEqual(['NAME      N', 'a         5', 'bbbbbb  500'])
    expect(table.format([['c', 1]])).toEqual(['c         1'])
    expect(table.format([])).toEqual([])
  })

  test('replaces line breaks in a cell with spaces', () => {
    expect(new TextTable(columns).format([['a\nb', 1]])).toEqual(['NAME  N', 'a b   1'])
  })
})

test('labeled values are printed in two columns, one value per line, without empty rows', () => {
  const facts = formatTerminalLabeledValues([
    ['a', 'one'],
    ['longer', ['x', 'y']],
    ['none', undefined],
    ['empty', []],
  ])
  expect(facts).toEqual(['a       one', 'longer  x', '        y'])
})

test.each([
  [0, 'now'],
  [59_999, '59 s ago'],
  [60_000, '1 min ago'],
  [3_600_000, '1 h ago'],
  [2.5 * 86_400_000, '2 d ago'],
  [-90_000, 'in 1 min'],
])('a time %d ms ago is formatted as "%s"', (passed, text) => {
  const now = Date.parse('2026-11-30T10:00:00.000Z')
  expect(formatTimeAgo(new Date(now - passed).toISOString(), now)).toBe(text)
})

test.each([
  [0.2, '1 s'],
  [59, '59 s'],
  [61, '1 min 1 s'],
  [7500, '2 h 5 min'],
])('a duration of %d seconds is formatted as "%s"', (seconds, text) => {
  expect(formatSeconds(seconds)).toBe(text)
})
