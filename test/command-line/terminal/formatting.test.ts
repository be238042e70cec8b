import { describe, expect, test } from 'vitest'
import { formatTerminalLabeledValues } from '../../../src/command-line/terminal/labeled-values.ts'
import { sanitizeForTerminal } from '../../../src/command-line/terminal/sanitize.ts'
import { TextTable } from '../../../src/command-line/terminal/table.ts'
import { formatSeconds, formatTimeAgo } from '../../../src/command-line/terminal/time-format.ts'

test('control characters are replaced before text is printed to a terminal', () => {
  expect(sanitizeForTerminal('a\u001b[31mb\u009bc\r\u0007d\u202ee\nf\tg')).toBe(
    'a\ufffd[31mb\ufffdc\ufffd\ufffdd\ufffde\nf\ufffdg',
  )
  expect(sanitizeForTerminal('größer ✓ 日本')).toBe('größer ✓ 日本')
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
    ).toBe('NAME      N\na         5\nbbbbbb  500\n')
    expect(table.format([['c', 1]])).toBe('c         1\n')
    expect(table.format([])).toBe('')
  })

  test('replaces line breaks in a cell with spaces', () => {
    expect(new TextTable(columns).format([['a\nb', 1]])).toBe('NAME  N\na b   1\n')
  })
})

test('labeled values are printed in two columns, one value per line, without empty rows', () => {
  const facts = formatTerminalLabeledValues([
    ['a', 'one'],
    ['longer', ['x', 'y']],
    ['none', undefined],
    ['empty', []],
  ])
  expect(facts).toBe('a       one\nlonger  x\n        y\n')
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
