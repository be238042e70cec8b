import { z } from 'zod'
import { DAY_MS } from '../base/time-units.ts'

/** The name of a token, as the log and the audit show it. */
export function tokenNameSchema() {
  const error =
    'expected a name of at most 64 letters, digits, dots, dashes and underscores that begins with a letter or digit'
  return z.string().regex(/^[a-z0-9][\w.-]{0,63}$/i, { error })
}

/** The SHA-256 of a token's UTF-8 text. The output is lower-case hex. */
export function tokenDigestSchema() {
  const error =
    'expected the SHA-256 of the token as 64 hex digits, not the token; `terramirror token NAME` prints both'
  return z
    .string({ error })
    .trim()
    .regex(/^[0-9a-f]{64}$/i, { error })
    .transform((digest) => digest.toLowerCase())
    .meta({ kind: 'SHA-256' })
}

/**
 * When a token expires. The output is the first millisecond since the epoch at which it is no longer valid. A date is
 * valid through the end of that day in UTC. A timestamp must name its time zone.
 */
export function tokenExpirySchema() {
  const error = 'expected a date such as 2027-06-30, or a time with its zone such as 2027-06-30T18:00:00Z'
  const date = z.iso.date()
  const timestamps = z.union([z.iso.datetime({ offset: true }), z.iso.datetime({ offset: true, precision: -1 })])
  return z
    .string({ error })
    .transform((text, context) => {
      if (date.safeParse(text).success) return Date.parse(text) + DAY_MS
      if (timestamps.safeParse(text).success) return Date.parse(text)
      context.addIssue({ code: 'custom', message: error })
      return z.NEVER
    })
    .meta({ kind: 'date or timestamp' })
}
