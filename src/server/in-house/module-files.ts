import { createReadStream } from 'node:fs'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { createGunzip } from 'node:zlib'
import { mapInBatches } from '../../base/concurrency/map-in-batches.ts'
import { hasErrorCode } from '../../base/errors.ts'
import { ZipReader } from '../../base/files/zip.ts'
import { invalidModuleError } from '../../terraform/module-archive/invalid-module.ts'
import { parseModuleVersion, type Version } from '../../terraform/protocol/versions/version.ts'
import type { ModuleSizeLimits } from '../upstream/module-upstream.ts'
import { type InHouseDirectory, type InHouseDirectoryEntry, memoizeFileInspection } from './in-house-directory.ts'
import {
  hasTerraformExtension,
  type InHouseModuleDirectoryContents,
  type InHouseModuleUnpackingParts,
  openInHouseModuleArchive,
  openInHouseModuleDirectory,
  scanInHouseModuleDirectory,
} from './module-trees.ts'
import type { InHouseModuleRelease } from './releases.ts'

/** Nothing marks the end of a directory's copy, so it counts as complete after this long without a change. */
const SETTLE_MS = 2_000
const ARCHIVE = /\.(?:zip|tar\.gz|tgz)$/i

/** Turns the entries of `modules/NAMESPACE/NAME/SYSTEM` into releases. Reports every entry that cannot be served. */
export async function readInHouseModuleReleases(
  entries: readonly InHouseDirectoryEntry[],
  directory: InHouseDirectory,
  parts: InHouseModuleUnpackingParts,
): Promise<InHouseModuleRelease[]> {
  const releases = mapInBatches(
    [...chooseEntries(entries, directory)],
    async ([version, entry]): Promise<InHouseModuleRelease> => {
      const { absolutePath, stats } = entry
      const size = await measureComplete(entry, directory, parts.limits)
      return {
        version,
        publishedAt: Math.floor(stats.mtimeMs),
        isComplete: size !== undefined,
        size,
        denied: directory.denied.get(entry.path),
        open: async (signal) =>
          stats.isDirectory()
            ? await openInHouseModuleDirectory(await listWhenStable(absolutePath, parts.limits), parts.limits)
            : await openInHouseModuleArchive(() => createReadStream(absolutePath), parts, signal),
      }
    },
  )
  return await Array.fromAsync(releases)
}

/** One entry for each version. The canonical spelling wins, then a directory, then a `.tar.gz`. */
function chooseEntries(
  entries: readonly InHouseDirectoryEntry[],
  { report }: InHouseDirectory,
): Map<Version, InHouseDirectoryEntry> {
  const isCanonical = (entry: InHouseDirectoryEntry): boolean =>
    parseModuleVersion(getVersionText(entry)) === getVersionText(entry)
  const chosen = new Map<Version, InHouseDirectoryEntry>()
  for (const entry of entries.toSorted((a, b) => Number(isCanonical(b)) - Number(isCanonical(a)))) {
    const { path, name } = entry
    const version = parseModuleVersionFromFileName(entry)
    const first = version && chosen.get(version)
    if (first !== undefined) {
      const text = `has the same version as ${first.name}, which is served instead`
      report({ path, level: 'rejected', text, remedy: 'Delete one of the two.' })
    } else if (version !== undefined) {
      chosen.set(version, entry)
    } else if (isCandidate(entry) || hasTerraformExtension(name) || /^v?\d/.test(name)) {
      const remedy = 'Put each version into a directory such as 1.2.0, or into 1.2.0.zip or 1.2.0.tar.gz.'
      report({ path, level: 'rejected', text: 'is not a version of the module', remedy })
    }
  }
  return chosen
}

/** The version that an entry of `modules/NAMESPACE/NAME/SYSTEM` is named after. */
export function parseModuleVersionFromFileName(entry: InHouseDirectoryEntry): Version | undefined {
  return isCandidate(entry) ? parseModuleVersion(getVersionText(entry).replace(/^V/, 'v')) : undefined
}

function isCandidate({ name, stats }: InHouseDirectoryEntry): boolean {
  return stats.isDirectory() || (stats.isFile() && ARCHIVE.test(name))
}

function getVersionText({ name, stats }: InHouseDirectoryEntry): string {
  return stats.isDirectory() ? name : name.replace(ARCHIVE, '')
}

/** The size of a version in bytes; undefined if it is incomplete. */
async function measureComplete(
  entry: InHouseDirectoryEntry,
  directory: InHouseDirectory,
  limits: ModuleSizeLimits,
): Promise<number | undefined> {
  const { path, absolutePath, stats } = entry
  const check = async (): Promise<number> => {
    if (!stats.isDirectory()) return await assertCompleteArchive(entry, limits).then(() => stats.size)
    const { entries } = await listWhenStable(absolutePath, limits)
    return entries.reduce((sum, each) => sum + (each.kind === 'file' ? each.size : 0), 0)
  }
  try {
    return await directory.unlessUnreadable(path, memoizeFileInspection('module', entry, check))
  } catch (error) {
    if (!hasErrorCode(error, 'MODULE_INVALID')) throw error
    const remedy = 'Wait until the copy has finished, or copy it again.'
    directory.report({ path, level: 'rejected', text: `is incomplete: ${error.fields.reason}`, remedy })
    return undefined
  }
}

/**
 * Waits if the last change is recent.
 * @throws MirrorError `MODULE_INVALID` if the directory is still changing
 */
async function listWhenStable(path: string, limits: ModuleSizeLimits): Promise<InHouseModuleDirectoryContents> {
  // Listing can be slow, and may miss changes made after it began.
  const listedAt = Date.now()
  const listing = await scanInHouseModuleDirectory(path, limits)
  if (!listing.entries.some((entry) => hasTerraformExtension(entry.path))) {
    throw invalidModuleError('it has no .tf or .tofu file')
  }
  // The clock of a file server may be ahead.
  const waitMs = Math.min(SETTLE_MS, listing.changedAt + SETTLE_MS - listedAt)
  if (waitMs <= 0) return listing
  await sleep(waitMs)
  const again = await scanInHouseModuleDirectory(path, limits)
  if (again.changedAt !== listing.changedAt || again.entries.length !== listing.entries.length) {
    throw invalidModuleError('its files are still changing')
  }
  return again
}

/**
 * Both formats have a recognizable end.
 * @throws MirrorError `MODULE_INVALID`
 */
async function assertCompleteArchive(
  { name, absolutePath, stats }: InHouseDirectoryEntry,
  limits: ModuleSizeLimits,
): Promise<void> {
  if (stats.size === 0) throw invalidModuleError('it is empty')
  try {
    if (/\.zip$/i.test(name)) {
      await using _zip = await ZipReader.open(absolutePath)
      return
    }
    await pipeline(createReadStream(absolutePath), createGunzip(), async (chunks: AsyncIterable<Buffer>) => {
      let size = 0
      for await (const { length } of chunks) {
        size += length
        if (size > limits.unpackedBytes) throw new Error(`it has more than ${limits.unpackedBytes} bytes`)
      }
    })
  } catch (error) {
    if (!(error instanceof Error) || 'syscall' in error) throw error
    throw invalidModuleError(`it cannot be unpacked (${error.message})`, error)
  }
}
