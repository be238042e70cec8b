import prettyBytes from 'pretty-bytes'
import { describeDamagedPinSet } from '../../../admin-api/problems.ts'
import { MirrorError } from '../../../base/errors.ts'
import type { DiskSpaceLimits, DiskSpaceUsage } from './space-limits.ts'

/** There is no space, and nothing can be evicted. `kept`: the bytes of pinned items and only copies. */
export function cacheFullError(
  { maxSize, minFree }: DiskSpaceLimits,
  { used, reserved, free }: DiskSpaceUsage,
  kept: number,
  damagedPinSets: readonly string[],
  inventoryFailure?: Error,
): MirrorError<'STORAGE_FULL'> {
  if (inventoryFailure) return storageFullError(`No space can be freed, because ${inventoryFailure.message}`)
  const facts = [
    ...(maxSize === undefined
      ? []
      : [
          `archives.maxSize is ${prettyBytes(maxSize)}, of which ${prettyBytes(used)} are used and ${prettyBytes(reserved)} are reserved by downloads`,
        ]),
    ...(minFree === undefined
      ? []
      : [`archives.minFree is ${prettyBytes(minFree)}, and the disk has ${prettyBytes(free)} free`]),
  ]
  if (damagedPinSets.length > 0) {
    // The remedy comes first, because clients print only the start of the message.
    const damage = damagedPinSets.map(describeDamagedPinSet).join('; ')
    return storageFullError(`There is no space left: ${damage}. Limits: ${facts.join('; ')}.`)
  }
  return storageFullError(
    `There is no space left: ${facts.join('; ')}. Nothing more can be evicted now: ${prettyBytes(kept)} are pinned or are only copies, which cannot be fetched again. The rest is in use or consists of checksums and signatures. Delete pin sets, remove old only copies with "terramirror purge --unpinned --unused-for 90d", use a larger disk, or change the limit and restart the mirror.`,
  )
}

/** The download alone exceeds `maxSize`. `bytes`: its size, if known. */
export function tooLargeForCacheError(maxSize: number, bytes?: number): MirrorError<'STORAGE_FULL'> {
  const size = bytes === undefined ? 'This download is' : `This download (${prettyBytes(bytes)}) is`
  return storageFullError(
    `${size} larger than the cache size limit: archives.maxSize is ${prettyBytes(maxSize)}. Raise it, and restart the mirror.`,
  )
}

/** The download does not fit on the disk, even if everything else is evicted. */
export function tooLargeForDiskError(minFree: number, bytes: number): MirrorError<'STORAGE_FULL'> {
  return storageFullError(
    `This download (${prettyBytes(bytes)}) does not fit on the disk, even if everything else is evicted: archives.minFree keeps ${prettyBytes(minFree)} free. Use a larger disk, or lower the limit and restart the mirror.`,
  )
}

function storageFullError(message: string): MirrorError<'STORAGE_FULL'> {
  return new MirrorError('STORAGE_FULL', message, { operation: 'reserve' })
}
