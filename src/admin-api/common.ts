import { z } from 'zod'

/**
 * The request and response schemas of the admin API. Validation, the OpenAPI document and the commands all use them.
 * Times are RFC 3339 strings, and sizes are in bytes.
 */

/** For example, `2026-12-01T10:00:00.000Z`. */
export const adminApiTimestampSchema = z.string().meta({ format: 'date-time' })

export const adminApiByteCountSchema = z.int().nonnegative()

/** SHA-256, lowercase hexadecimal. */
export const adminApiSha256Schema = z.string().regex(/^[0-9a-f]{64}$/)

/** A page of a list. `next` is the `cursor` of the following page, or null on the last page. */
export function createPaginatedSchema<Item extends z.ZodType>(item: Item) {
  return z.object({ items: z.array(item), next: z.string().nullable() })
}

/** The query parameters that every list accepts. */
export const paginationQuerySchema = z.strictObject({
  cursor: z.string().max(1_000).optional(),
  limit: z.coerce.number().int().min(1).max(500).prefault(100),
})

/** The body of every error response. */
export const AdminApiErrorBody = z.object({
  /** A human-readable message: what happened, why, and what to do. */
  error: z.string(),
  /** A code of `errors.ts`, or `UNEXPECTED`. */
  code: z.string(),
  /** One entry for each validation error in the request, or for each gap of an export. */
  problems: z.array(z.string()).optional(),
  /** The parameters in the request that this version does not know, such as `query.scope`. */
  unknown: z.array(z.string()).optional(),
  /** Tells errors with the same `code` apart, such as `JWT_REJECTED`. */
  subcode: z.string().optional(),
  upstream_url: z.string().optional(),
  upstream_status: z.int().optional(),
  /** When the token of the request expired. */
  expired_at: z.string().optional(),
  request_id: z.string(),
})
export type AdminApiErrorBody = z.infer<typeof AdminApiErrorBody>

/** How a cached item was authenticated. */
export const packageVerificationMethodSchema = z.discriminatedUnion('rule', [
  z.object({
    rule: z.literal('signed-checksums'),
    signer: z.object({
      keyId: z.string(),
      fingerprint: z.string(),
      userId: z.string(),
      signedAt: adminApiTimestampSchema,
      keyExpired: z.boolean(),
      weak: z.boolean(),
    }),
  }),
  z.object({ rule: z.literal('unsigned-checksums') }),
  /** `lockFile`: the checksum comes from a lock file, not from the registry. */
  z.object({ rule: z.literal('stated-checksum'), lockFile: z.literal(true).optional() }),
])

/** Use cases return API types in this immutable form. */
export type DeepReadonly<T> = T extends object ? { readonly [K in keyof T]: DeepReadonly<T[K]> } : T

export type PackageVerificationMethod = z.infer<typeof packageVerificationMethodSchema>

/** The most characters that a lock file in a request can have. */
export const MAX_LOCK_FILE_LENGTH = 1_000_000
