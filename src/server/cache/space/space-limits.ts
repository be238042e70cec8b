/** Limits of disk usage, in bytes; undefined for no limit. */
export interface DiskSpaceLimits {
  /** The most that stored blobs and running downloads may take. */
  readonly maxSize: number | undefined
  /** What must stay free on the disk. */
  readonly minFree: number | undefined
}

/** Disk usage, in bytes. */
export interface DiskSpaceUsage {
  /** Disk blocks of all stored blobs. */
  readonly used: number
  /** Reserved by downloads, whether written yet or not. */
  readonly reserved: number
  /** The part of `reserved` that is not written yet. */
  readonly unwritten: number
  /** Free on the disk; infinite if it was not measured. */
  readonly free: number
}

/** Above this fraction of the limit, eviction runs in the background … */
const HIGH_WATER_MARK = 0.95
/** … until usage is down to this fraction. */
const LOW_WATER_MARK = 0.9

/** The fraction of the limit that is set aside for verification files, which are small and never rejected. */
const VERIFICATION_FILES_FRACTION = 0.01
const MAX_VERIFICATION_FILES_BYTES = 16 * 1024 * 1024

/** By how many bytes `more` would exceed a limit; zero or less if it fits. */
export function getBytesOverLimit({ maxSize, minFree }: DiskSpaceLimits, usage: DiskSpaceUsage, more: number): number {
  const size = maxSize === undefined ? -Infinity : usage.used + usage.reserved + more - maxSize
  const disk = minFree === undefined ? -Infinity : minFree - (usage.free - usage.unwritten - more)
  return Math.max(size, disk)
}

/** The `high` or `low` water marks of the limits. */
export function getWaterMarkLimits({ maxSize, minFree }: DiskSpaceLimits, mark: 'high' | 'low'): DiskSpaceLimits {
  const part = mark === 'high' ? HIGH_WATER_MARK : LOW_WATER_MARK
  return {
    maxSize: maxSize === undefined ? undefined : Math.round(maxSize * part),
    minFree: minFree === undefined ? undefined : Math.round(minFree * (2 - part)),
  }
}

/** The limits for archives, without the space that is set aside for verification files. */
export function getArchiveSpaceLimits({ maxSize, minFree }: DiskSpaceLimits): DiskSpaceLimits {
  if (maxSize === undefined) return { maxSize, minFree }
  return {
    maxSize: maxSize - Math.min(Math.round(maxSize * VERIFICATION_FILES_FRACTION), MAX_VERIFICATION_FILES_BYTES),
    minFree,
  }
}
