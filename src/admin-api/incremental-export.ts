import { z } from 'zod'

/** Keeps a request within the admin API's limit on JSON values. */
export const MAX_PREVIOUS_ITEMS = 40_000

/** An item that an earlier export contains or lists as omitted. */
export const PreviousExportItem = z.object({
  name: z.string().max(1_000),
  /** The SHA-256 of its archive, or of a repository's refs. */
  digest: z.string().max(64),
  /** For a provider package: its release had no verified signature. */
  isUnsigned: z.boolean().optional(),
  /** For a module: identifies its files at the importing mirror, which packs them again. */
  tarDigest: z.string().max(64).optional(),
  /** For a module: its files change with a git branch. Release 1.1 does not list this for omitted items. */
  followsBranch: z.boolean().optional(),
  /** For a module or repository: when its origin was seen in this state, in milliseconds since 1970. */
  seenAt: z.number().optional(),
})
export type PreviousExportItem = z.infer<typeof PreviousExportItem>

/** `POST /export/incremental` */
export const IncrementalExportRequest = z.strictObject({ after: z.array(PreviousExportItem).max(MAX_PREVIOUS_ITEMS) })
