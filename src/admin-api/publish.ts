import { z } from 'zod'
import { PurgeQuery } from './changes.ts'
import { adminApiTimestampSchema } from './common.ts'
import { UsageHistoryCoverage, UsageHistoryEntry } from './usage.ts'

/** `POST /publish` */
export const PublishQuery = z.strictObject({
  /** `HOST/NAMESPACE/TYPE` or `HOST/NAMESPACE/NAME/SYSTEM`. */
  address: z.string().max(600),
  /** Required for a module. For a provider, the file names contain the version. */
  version: z.string().max(130).optional(),
  /** Publishes a release that looks broken, or that has files which may hold secrets. */
  force: z.enum(['true', 'false']).optional(),
})

/**
 * `true` if the sender has chosen a module's files, so that any local settings among them are intended. It is a header,
 * because a mirror rejects a query parameter that it does not know.
 */
export const FILES_CHOSEN_HEADER = 'terramirror-files-chosen'

/** `POST /publish`. `unchanged`: the version was already published with the same files. */
export const PublishResult = z.object({
  address: z.string(),
  version: z.string(),
  outcome: z.enum(['published', 'unchanged']),
  /** Empty for a module. */
  platforms: z.array(z.string()),
  warnings: z.array(z.string()),
})
export type PublishResult = z.infer<typeof PublishResult>

/** `GET /unpublish` */
export const UnpublishPreviewQuery = PublishQuery.omit({ force: true }).required()

/** `POST /unpublish`. `forget=true` also frees the version number. */
export const UnpublishQuery = UnpublishPreviewQuery.extend(PurgeQuery.shape)

/** `GET /unpublish`: where a version is, and who fetched it. */
export const UnpublishPreview = z.object({
  address: z.string(),
  version: z.string(),
  /** Null unless it was unpublished before. */
  unpublishedAt: adminApiTimestampSchema.nullable(),
  /** Human-readable descriptions of its files at the origin and in the responding mirror's cache. */
  copies: z.array(z.string()),
  /** The pin sets that include the version. They do not protect it. */
  pins: z.array(z.string()),
  fetches: z.array(UsageHistoryEntry),
  /** False if `history.callers` is off. */
  recording: z.boolean(),
  coverage: UsageHistoryCoverage.optional(),
})
export type UnpublishPreview = z.infer<typeof UnpublishPreview>

const unpublishRemovalSchema = z.object({
  removed: z.array(z.string()),
  /** Copies that the mirror knows of and could not delete. */
  remaining: z.array(z.object({ place: z.string(), reason: z.string() })),
})
export type UnpublishRemoval = z.infer<typeof unpublishRemovalSchema>

/** `POST /unpublish`. `forgotten`: the version number can be published again. */
export const UnpublishResult = unpublishRemovalSchema.extend({
  address: z.string(),
  version: z.string(),
  forgotten: z.boolean(),
  replica: z.string().optional().describe('Only in a fleet: the replica that responded.'),
})
export type UnpublishResult = z.infer<typeof UnpublishResult>
