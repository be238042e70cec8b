import { describe, expect, test } from 'vitest'
import { tokenDigestSchema, tokenExpirySchema } from '../../src/config/token-schema.ts'

describe('the digest of a token', () => {
  test('a token digest is accepted in mixed case, and converted to lowercase', () => {
    expect(tokenDigestSchema().parse('aB'.repeat(32))).toBe('ab'.repeat(32))
  })

  test.each(['the-token-itself', 'a'.repeat(63), 'a'.repeat(65), 12345])(
    'the invalid digest %s is rejected, and not quoted in the error',
    (value) => {
      const message = tokenDigestSchema().safeParse(value).error?.issues[0]?.message
      expect(message).toContain('64 hex digits')
      expect(message).not.toContain(String(value))
    },
  )
})

describe('the expiry of a token', () => {
  test.each([
    ['2027-06-30', '2027-07-01T00:00:00Z'],
    ['2028-02-29', '2028-03-01T00:00:00Z'],
    ['2027-06-30T18:00Z', '2027-06-30T18:00:00Z'],
    ['2027-06-30T18:00:00.250+02:00', '2027-06-30T16:00:00.250Z'],
  ])('a token with the expiry %s stops working at %s', (text, end) => {
    expect(tokenExpirySchema().parse(text)).toBe(Date.parse(end))
  })

  test.each(['2027-02-29', '2027-06-30T18:00:00', '06/30/2027', '90d', '', 2027])(
    'the invalid expiry %s is rejected',
    (value) => {
      expect(tokenExpirySchema().safeParse(value).error?.issues[0]?.message).toContain('expected a date')
    },
  )
})
