import { expect } from 'vitest'
import { z } from 'zod'
import type { TestMirrorResponse } from '../../fixtures/mirror-fixture.ts'

/**
 * The forms of `index.json` and `VERSION.json` that every client reads correctly, based on observed client behavior.
 * They use nothing from `src/terraform/protocol`, which they are meant to check. Where clients tolerate several forms,
 * only the one that all clients read alike is allowed.
 */

/**
 * Clients request VERSION.json by the canonical form of a key, and skip keys that are not versions. A key must
 * therefore be three numbers without leading zeros, then pre-release and build metadata.
 */
const CANONICAL_VERSION =
  /^(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)(-[0-9A-Za-z-]+(\.[0-9A-Za-z-]+)*)?(\+[0-9A-Za-z-]+(\.[0-9A-Za-z-]+)*)?$/

/**
 * Clients fail if `versions` is an array, or a version's value is a string. They tolerate null in both places, and
 * ignore other keys and letter cases. The schema allows only this key, with an empty object for each version.
 */
export const strictIndexJsonSchema = z.strictObject({
  versions: z.record(z.string().regex(CANONICAL_VERSION), z.strictObject({})),
})

/** Clients match only lower-case digits after `zh:`, and 32 bytes of base64 after `h1:`. They know no other scheme. */
const ZH = /^zh:[0-9a-f]{64}$/
const H1 = /^h1:[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/

/**
 * The list must not be empty, or clients install the package unverified. Any one match is enough, so it has exactly one
 * `zh:`, and never the digest of another archive. `zh:` comes first, because clients check in order, and `h1:` makes
 * them unpack before they check.
 */
const hashesSchema = z
  .tuple([z.string().regex(ZH)], z.string().regex(H1))
  .refine((hashes) => new Set(hashes).size === hashes.length, { error: 'a hash is listed twice' })

/**
 * Clients resolve any reference, but an empty one fetches `VERSION.json` itself. An absolute URL breaks behind another
 * host name, a root-relative one breaks behind a path prefix, and both lose the user info of the base URL. Some tools
 * mangle queries and reserved characters. The schema allows only a path below `VERSION.json`, with unreserved
 * characters and canonical percent-encoding.
 */
export const relativeUrlSchema = z.string().refine((url) => url.split('/').every(isPlainSegment), {
  error: 'not a relative URL of unreserved characters',
})

function isPlainSegment(segment: string): boolean {
  if (!/^(?:[A-Za-z0-9._~-]|%[0-9A-F]{2})+$/.test(segment) || /^\.{1,2}$/.test(segment)) return false
  try {
    const name = decodeURIComponent(segment)
    return encodeURIComponent(name) === segment && !/[\p{Cc}/\\]/u.test(name)
  } catch {
    return false
  }
}

/**
 * A null entry crashes the client. A platform without a key is "not supported", so keys must be Go's lower-case names,
 * joined by one underscore. `archives` may be empty.
 */
export const strictVersionJsonSchema = z.strictObject({
  archives: z.record(
    z.string().regex(/^[a-z0-9]{1,32}_[a-z0-9]{1,32}$/),
    z.strictObject({ url: relativeUrlSchema, hashes: hashesSchema }),
  ),
})

/**
 * Asserts what clients require: status 200, `application/json`, the exact length, no content encoding, valid UTF-8
 * without a byte order mark, one JSON value, and no duplicate keys.
 */
export function parseStrictJsonResponse<Schema extends z.ZodType>(
  response: TestMirrorResponse,
  schema: Schema,
): z.output<Schema> {
  expect(response.status, response.body.toString()).toBe(200)
  expect(response.headers['content-type']).toBe('application/json')
  expect(response.headers['content-length']).toBe(String(response.body.length))
  expect(response.headers['content-encoding']).toBeUndefined()
  expect(response.headers).not.toHaveProperty('location')
  expect(response.headers).not.toHaveProperty('link')
  const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(response.body)
  const document: unknown = JSON.parse(text)
  expect(JSON.stringify(document)).toBe(text)
  return schema.parse(document)
}
