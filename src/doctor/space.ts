import { stat, statfs } from 'node:fs/promises'
import { dirname } from 'node:path'
import prettyBytes from 'pretty-bytes'
import { type Config, isSingleSealedMirror } from '../config/schema.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

/** With less free space, even records and metadata soon cannot be written. */
const LOW_BYTES = 500_000_000
const LOW_INODES = 1_000

/** Whether the disk of the data directory has room, and agrees with the limits of `archives`. */
export async function diagnoseDiskSpace(config: Config): Promise<readonly DoctorFinding[]> {
  const { dataDir, archives } = config
  const report = createDoctorFindingFactory('space')
  const { bavail, blocks, bsize, files, ffree } = await statfs(await findNearestExisting(dataDir))
  const free = bavail * bsize
  const total = blocks * bsize
  const { maxSize, minFree, maxArchiveSize } = archives
  const ignoresLimits = isSingleSealedMirror(config)
  const effect = (text: string): string => (ignoresLimits ? 'a single sealed mirror ignores this limit' : text)
  const remedy = (change: string): string =>
    ignoresLimits ? 'Free space on that disk, or use a larger one.' : `${change}, and restart the mirror.`
  const findings: DoctorFinding[] = []
  if (minFree !== undefined && minFree >= total) {
    const text = `archives.minFree (${prettyBytes(minFree)}) is more than the whole disk (${prettyBytes(total)}): ${effect('the mirror cannot fetch anything')}`
    findings.push(report.problem(text, 'Lower archives.minFree and restart the mirror, or use a larger disk.'))
  } else if (minFree !== undefined && free < minFree) {
    const text = `${prettyBytes(free)} is free, less than archives.minFree (${prettyBytes(minFree)}): ${effect('the mirror evicts archives, and rejects requests for uncached archives')}`
    findings.push(report.problem(text, remedy('Free space on that disk. Or lower archives.minFree')))
  } else if (free < LOW_BYTES) {
    findings.push(
      report.problem(`only ${prettyBytes(free)} is free`, 'Free space on that disk: nothing new can be cached.'),
    )
  } else if (free < maxArchiveSize && (maxSize === undefined || maxSize > free)) {
    const text = `${prettyBytes(free)} is free, less than the largest archive that the mirror accepts (archives.maxArchiveSize, ${prettyBytes(maxArchiveSize)})`
    findings.push(
      report.warning(text, remedy('Free space on that disk. Or set archives.maxSize to evict old archives')),
    )
  }
  if (maxSize !== undefined && maxSize > total) {
    const text = `archives.maxSize (${prettyBytes(maxSize)}) is more than the whole disk (${prettyBytes(total)}): ${effect('the disk will be full first')}`
    const fix = ignoresLimits
      ? 'Remove archives.maxSize.'
      : remedy('Lower archives.maxSize or set archives.minFree too')
    findings.push(report.warning(text, fix))
  }
  if (files > 0 && ffree < LOW_INODES) {
    findings.push(
      report.problem(
        `the file system has only ${ffree} inodes left`,
        'Remove small files there, or create a file system with more inodes.',
      ),
    )
  }
  return findings.length > 0 ? findings : [report.ok(`${prettyBytes(free)} of ${prettyBytes(total)} is free`)]
}

async function findNearestExisting(path: string): Promise<string> {
  for (let found = path; ; found = dirname(found)) {
    const exists = await stat(found).then(
      () => true,
      () => false,
    )
    if (exists || found === dirname(found)) return found
  }
}
