import fc from 'fast-check'
import { expect, it } from 'vitest'
import { formatHttpReasonPhrase } from '../../../../src/server/http/responses/reason-phrase.ts'

it('the HTTP reason phrase has the standard text, followed by the cause', () => {
  expect(formatHttpReasonPhrase(502, 'SIGNATURE_INVALID: the signature is “wrong” …')).toBe(
    'Bad Gateway (SIGNATURE_INVALID: the signature is "wrong" ...)',
  )
})

it('the HTTP reason phrase is one short line of printable ASCII, whatever the cause', () => {
  fc.assert(
    fc.property(fc.string({ unit: 'binary', maxLength: 1_000 }), (cause) => {
      expect(formatHttpReasonPhrase(404, cause)).toMatch(/^Not Found \([ -~]{0,200}\)$/)
    }),
  )
})

it('a long cause in the HTTP reason phrase is truncated at a word boundary', () => {
  expect(formatHttpReasonPhrase(502, 'word '.repeat(100))).toMatch(/^Bad Gateway \((word ){38}word\.\.\.\)$/)
  expect(formatHttpReasonPhrase(502, 'x'.repeat(1_000))).toBe(`Bad Gateway (${'x'.repeat(197)}...)`)
})
