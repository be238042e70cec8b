import { expect, test } from 'vitest'
import { decodeWithGuessedEncoding } from '../../../src/base/files/guess-encoding.ts'

const TEXT = '# Café “5 €”'

test.each([
  ['UTF-8', Buffer.from(TEXT)],
  ['UTF-8 with a mark', Buffer.from(`\ufeff${TEXT}`)],
  ['UTF-16LE', Buffer.from(TEXT, 'utf16le')],
  ['UTF-16LE with a mark', Buffer.from(`\ufeff${TEXT}`, 'utf16le')],
  ['UTF-16BE', Buffer.from(TEXT, 'utf16le').swap16()],
  ['UTF-16BE with a mark', Buffer.from(`\ufeff${TEXT}`, 'utf16le').swap16()],
  ['Windows-1252', Buffer.from('# Caf\xe9 \x935 \x80\x94', 'latin1')],
])('the encoding %s is detected', (_, bytes) => {
  expect(decodeWithGuessedEncoding(bytes)).toBe(TEXT)
})

test('one damaged byte leaves the rest of a UTF-8 file readable', () => {
  expect(decodeWithGuessedEncoding(Buffer.concat([Buffer.from(TEXT), Buffer.from([0xff])]))).toBe(`${TEXT}\ufffd`)
})
