import { z } from 'zod'
import { relativeUrlSchema } from './network-mirror-schemas.ts'

/**
 * The forms of a provider registry's `versions` and `download` responses that every client reads correctly, without
 * bypassing the mirror. Like `network-mirror-schemas.ts`, they are based on observed client behavior.
 */

const platformPartSchema = z.string().regex(/^[a-z0-9]{1,32}$/)

/** One version that does not parse fails the whole provider. Protocols and warnings are text. */
export const strictVersionListSchema = z.strictObject({
  versions: z.array(
    z.strictObject({
      version: z.string().regex(/^(0|[1-9]\d*)(\.(0|[1-9]\d*)){2}(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?$/),
      protocols: z.array(z.string()),
      platforms: z.array(z.strictObject({ os: platformPartSchema, arch: platformPartSchema })),
    }),
  ),
  warnings: z.array(z.string()).nonempty().optional(),
})

/** A relative link that stays within the version's directory, so that any path prefix is preserved. */
const linkSchema = z
  .string()
  .startsWith('../../')
  .refine((link) => relativeUrlSchema.safeParse(link.slice('../../'.length)).success, {
    error: 'not a plain relative URL',
  })

/**
 * No other fields are allowed, because Go ignores the case of keys, so an unknown field may act as a link. The origin's
 * values are forwarded unchanged, even if they are odd.
 */
export const strictDownloadMetadataSchema = z.strictObject({
  protocols: z.unknown().optional(),
  os: z.unknown().optional(),
  arch: z.unknown().optional(),
  filename: z.string(),
  shasum: z.unknown().optional(),
  download_url: linkSchema,
  shasums_url: linkSchema.optional(),
  shasums_signature_url: linkSchema.optional(),
  signing_keys: z.unknown().optional(),
  packages: z.unknown().optional(),
})
