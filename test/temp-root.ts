import { readFileSync, statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'

const MEMORY = '/dev/shm'
/** The largest test writes 1 GB, and several tests may run concurrently. */
const MIN_FREE_BYTES = 4_000_000_000

/**
 * Returns `/dev/shm` if it is large enough and allows executables, otherwise the usual temporary directory. A real disk
 * would only slow each fsync: the kernel decides what survives `kill -9`.
 */
export function temporaryRoot(): string {
  try {
    const options =
      readFileSync('/proc/mounts', 'utf8')
        .match(/^\S+ \/dev\/shm tmpfs (\S+)/m)?.[1]
        ?.split(',') ?? []
    const { bavail, bsize } = statfsSync(MEMORY)
    const isUsable = options.includes('rw') && !options.includes('noexec') && bavail * bsize >= MIN_FREE_BYTES
    return isUsable ? MEMORY : tmpdir()
  } catch {
    return tmpdir()
  }
}
