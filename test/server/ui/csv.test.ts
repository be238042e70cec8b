import fc from 'fast-check'
import { expect, test } from 'vitest'
import { formatCsv } from '../../../src/server/ui/csv.ts'

const FORMULA = /^\s*[=+\-@＝＋－＠]|^[\t\r\n]/
const character = fc.oneof(
  fc.constantFrom(...'=+-@＝＋－＠,;"\' \t\r\n\0\u00a0\u2028a1'),
  fc.string({ unit: 'binary', maxLength: 1 }),
)
const anyRecords = fc.array(fc.array(fc.string({ unit: character }), { minLength: 1 }))

/** Reads as spreadsheets do: a quote has a meaning only at the start of a cell, and text may follow the closing one. */
function readCells(file: string, separator: string): string[] {
  const cell = new RegExp(`(?:"((?:[^"]|"")*)")?([^${separator}\r\n]*)(?:${separator}|\r\n|[\r\n])`, 'gy')
  return [...file.matchAll(cell)].map(([, quoted = '', rest]) => quoted.replaceAll('""', '"') + rest)
}

test.each([',', ';', '\t'])('no text becomes a formula in a spreadsheet that splits at %j', (separator) => {
  fc.assert(
    fc.property(anyRecords, (records) => {
      const cells = readCells(formatCsv(records), separator)
      expect(cells.length).toBeGreaterThanOrEqual(records.length)
      expect(cells.filter((cell) => FORMULA.test(cell))).toEqual([])
    }),
    { numRuns: 500 },
  )
})

test('CSV escaping keeps any text in its field, and changes only apostrophes and control characters', () => {
  const comparable = (text: string) => text.replaceAll(/['\p{Cc}\u2028\u2029\uFFFD]/gu, '')
  fc.assert(
    fc.property(anyRecords, (records) => {
      const file = formatCsv(records)
      expect(file).toMatch(/^(?:"(?:[^"]|"")*"(?:,"(?:[^"]|"")*")*\r\n)*$/)
      expect(readCells(file, ',').map(comparable)).toEqual(records.flat().map(comparable))
    }),
  )
})

test('CSV escaping leaves ordinary names unchanged', () => {
  const names = ['ana@acme.example', 'acme/web-shop', '1.0.0-rc1+build', 'Zoë "Z", ops', '::1', '']
  expect(readCells(formatCsv([names]), ',')).toEqual(names)
})
