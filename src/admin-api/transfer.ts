import { z } from 'zod'
import { JobItem, JobItemOutcome } from './jobs.ts'

/** `export` is what other mirrors import; `mirror` is a directory as `terraform providers mirror` writes it. */
const layout = z.enum(['export', 'mirror']).prefault('export')

/** `POST /import` */
export const ImportQuery = z.strictObject({
  layout,
  signature: z
    .string()
    .optional()
    .describe(
      'A detached OpenPGP signature of the uncompressed tar, armored or in base64. Required with `trustedExportKeys`, and rejected without.',
    ),
})

/**
 * How long a signed import may take after its upload. The connection is silent while the mirror verifies and imports
 * its copy.
 */
export const SIGNED_IMPORT_TIMEOUT_MS = 6 * 3_600_000

/** `GET /export`: selects the cached items that match all conditions. */
export const ExportQuery = z.strictObject({
  layout,
  /** In a fleet: everything in the bucket and in this replica's directory, or only the latter. */
  scope: z.enum(['fleet', 'replica']).optional(),
  /** Only items whose name starts with this. */
  prefix: z.string().max(600).prefault(''),
  /** Only items in this pin set. */
  pins: z.string().max(100).optional(),
  /** Only items that arrived at or after this time. */
  since: z.iso.datetime({ offset: true, error: 'expected a timestamp such as 2026-12-01T10:00:00Z' }).optional(),
})

/** The result for one item of an import. `held`: it was cached already. */
export const ImportItemResult = JobItem.pick({ item: true, reason: true, code: true }).extend({
  outcome: JobItemOutcome,
})
export type ImportItemResult = z.infer<typeof ImportItemResult>

/** Why a root that worked before a transfer may fail after it. */
export const ExportDependencyGap = z.object({
  reason: z.string(),
  /** The line that was added to the wanted list, if another transfer can close the gap. */
  wanted: z.string().optional(),
})
export type ExportDependencyGap = z.infer<typeof ExportDependencyGap>

/** The trusted key that signed an export. */
export const ExportSigner = z.object({
  /** The fingerprint of the primary key, in upper case. */
  fingerprint: z.string(),
  userId: z.string(),
  signedAt: z.string(),
  /** The key was valid when it signed, and has expired since. */
  keyExpired: z.boolean(),
})
export type ExportSigner = z.infer<typeof ExportSigner>

/** For people: `Transfers <ops@acme.example> (FINGERPRINT)`. */
export function formatExportSigner({ userId, fingerprint }: Pick<ExportSigner, 'userId' | 'fingerprint'>): string {
  return `${userId} (${fingerprint})`
}

/** `POST /import`: all received items in order, and what the import changes for clients. */
export const ImportResult = z.object({
  items: z.array(ImportItemResult),
  next: z.null(),
  /** Sentences, such as one for each branch that moved. */
  changes: z.array(z.string()).optional(),
  gaps: z.array(ExportDependencyGap).optional(),
  /** Only if a signature was verified. */
  signer: ExportSigner.optional(),
})
export type ImportResult = z.infer<typeof ImportResult>
