import { setTimeout as delay } from 'node:timers/promises'
import { isMirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { pluralize } from '../../../base/plural.ts'
import { parseSha256OrThrow, type Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { CacheInventory } from '../../cache/inventory/inventory.ts'
import type { ItemRecordSchemas, ItemRecordStore } from '../../cache/inventory/item-records.ts'
import type { BlobHoldTracker } from '../../store/blob-holds.ts'
import type { BlobStore } from '../../store/blob-store.ts'
import type { RecordStore } from '../../store/record-store.ts'
import type { JobContext } from '../jobs/job-handler.ts'
import { type CacheIntegrityDefect, defectsToItemResult } from './cache-integrity-defect.ts'
import type { LostFileRestorer } from './lost-file-restorer.ts'
import { findUnusableRecords, type UnusableRecord } from './record-check.ts'

/** The extra items of a full verification. Scripts and job journals use these names, so they must not change. */
export const ORPHAN_SWEEP_JOB_ITEM_NAME = 'files that no record names'
export const RECORD_CHECK_JOB_ITEM_NAME = 'records'
/** A newer file without a record may be about to get one, or an operator may be copying files. */
const ORPHAN_AGE_MS = 3_600_000
/** After this many files or records, other work may use the disk. */
const CHECKS_PER_BATCH = 100
const BATCH_PAUSE_MS = 20
const HARMLESS_PROBLEMS = {
  needless: 'belongs to an archive that is not cached',
  recomputable: 'cannot be read, and is computed again when it is needed',
}

export interface VerifySweepParts {
  /** One for each kind of item. */
  readonly itemRecords: readonly (ItemRecordStore & ItemRecordSchemas)[]
  readonly inventory: CacheInventory
  readonly records: RecordStore
  readonly blobs: Pick<BlobStore, 'list'>
  readonly holds: BlobHoldTracker
  readonly restorer: LostFileRestorer
  readonly now: () => number
  readonly log: Log
}

interface SweepOptions {
  readonly repair: boolean
  readonly job: JobContext
}

/** Finds unreadable and unneeded records, and refetches or deletes them with `repair`. */
export async function verifyRecords(parts: VerifySweepParts, { repair, job }: SweepOptions): Promise<void> {
  const { inventory, holds } = parts
  const defects: CacheIntegrityDefect[] = []
  const isCached = (digest: Sha256): boolean => inventory.isReferenced(digest) || holds.isHeld(digest)
  let checks = 0
  for await (const defect of findUnusableRecords(parts, isCached)) {
    if (++checks % CHECKS_PER_BATCH === 0) await delay(BATCH_PAUSE_MS, undefined, { signal: job.signal })
    job.signal.throwIfAborted()
    defects.push(await handleUnusableRecord(parts, defect, repair, job.signal))
  }
  for (const defect of defects.filter(({ isRepaired }) => !isRepaired))
    job.settle(defect.item, defectsToItemResult([defect]))
  job.settle(RECORD_CHECK_JOB_ITEM_NAME, defectsToItemResult(defects))
}

async function handleUnusableRecord(
  parts: VerifySweepParts,
  { key, problem, use }: UnusableRecord,
  repair: boolean,
  signal: AbortSignal,
): Promise<CacheIntegrityDefect> {
  const { records, restorer, log } = parts
  const item = `record ${key.join('/')}`
  if (problem !== 'unreadable') {
    if (repair) await records.delete(key)
    return { item, isRepaired: true, text: `${item} ${HARMLESS_PROBLEMS[problem]}` }
  }
  const text = `${item} cannot be read`
  log.error({ record: key.join('/') }, 'verification: a record cannot be read')
  if (!repair || use === undefined) return { item, isRepaired: false, text }
  try {
    await restorer.fetch(use, signal)
    return { item, isRepaired: true, text: `${text}; it was fetched again` }
  } catch (error) {
    signal.throwIfAborted()
    if (!isMirrorError(error)) throw error
    return { item, isRepaired: false, text: `${text}, nor fetched again: ${error.message}`, code: error.code }
  }
}

/** Finds files without a record, and deletes them with `repair`. Returns how many there were. */
export async function sweepOrphanBlobs(parts: VerifySweepParts, { repair, job }: SweepOptions): Promise<number> {
  const { inventory, holds, blobs, now } = parts
  // Only reconciliation shows which verification files are outdated.
  await inventory.reconcile(job.signal)
  let [files, bytes, checks] = [0, 0, 0]
  for await (const { digest: name, size, modifiedAt } of blobs.list()) {
    if (++checks % CHECKS_PER_BATCH === 0) await delay(BATCH_PAUSE_MS, undefined, { signal: job.signal })
    job.signal.throwIfAborted()
    const digest = parseSha256OrThrow(name)
    if (holds.isUsed(digest)) continue
    if (now() - modifiedAt < ORPHAN_AGE_MS) continue
    if (repair) await holds.deleteIfUnused(digest)
    files += 1
    bytes += size
  }
  const reason = `${repair ? 'removed' : 'found'} ${pluralize(files, 'file')} (${bytes} bytes) without a record`
  job.settle(ORPHAN_SWEEP_JOB_ITEM_NAME, { outcome: 'done', bytes, ...(files === 0 ? {} : { reason }) })
  return files
}
