import type { SeedParts } from './parts.ts'
import type { SeedImportRecord } from './record.ts'

/**
 * Compares the record's baselines with the cache, logs the new gaps, and leaves only the open ones in `record`. Call it
 * after the last file, because any file can close a gap.
 * @throws the reason of `signal`
 */
export async function updateSeedGaps(
  record: SeedImportRecord,
  signal: AbortSignal,
  { imports, log }: SeedParts,
): Promise<void> {
  const known = record.gaps
  record.gaps = []
  if (record.baselines.length === 0) return
  try {
    const { gaps, baselines } = await imports.findBaselineGaps(record.baselines, { known, signal })
    record.gaps = gaps.map(({ reason }) => reason)
    record.baselines = baselines
    for (const reason of record.gaps) if (!known.includes(reason)) log.warn(`gap: ${reason}`)
  } catch (err) {
    signal.throwIfAborted()
    log.warn({ err }, 'could not check the seed for gaps; the next reload tries again')
    record.gaps = [...new Set([...known, "the seed could not be checked; the mirror's log has the reason"])]
  }
}
