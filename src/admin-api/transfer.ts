import { z } from 'zod'
import { JobItem, JobOutcome } from './jobs.ts'

/** `export` is what other mirrors import; `mirror` is a directory as `terraform providers mirror` writes it. */
const layout = z.enum(['export', 'mirror']).prefault('export')

/** `POST /import` */
export const ImportQuery = z.strictObject({ layout })

/** `GET /export`: which cached items; all conditions must match. */
export const ExportQuery = z.strictObject({
  layout,
  /** In a fleet: everything in the bucket and in this replica's directory, or only the latter. */
  scope: z.enum(['fleet', 'replica']).optional(),
  /** Only items whose name begins so. */
  prefix: z.string().max(600).prefault(''),
  /** Only what this set of pins includes. */
  pins: z.string().max(100).optional(),
  /** Only what came at this moment or later. */
  since: z.iso.datetime({ offset: true, error: 'expected a timestamp such as 2026-12-01T10:00:00Z' }).optional(),
})

/** The result for one item of an import. `held`: it was cached already. */
export const ImportedItem = JobItem.pick({ item: true, reason: true, code: true }).extend({ outcome: JobOutcome })
export type ImportedItem = z.infer<typeof ImportedItem>

/** `POST /import`: everything that came, in its order. */
export const ImportResult = z.object({ items: z.array(ImportedItem), next: z.null() })
