import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import {
  deleteReplaceableFile,
  fsyncDirectory,
  readReplaceableFile,
  writeDurably,
} from '../../../base/files/replace-file.ts'

export const REFS_DATE_FILE = 'refs-seen-at'

/**
 * When the origin was seen with the copy's refs, like `GitBundleInfo.seenAt`. Undefined if the refs came from a bundle
 * without that date, or from an older release.
 */
export async function readRefsFetchTime(copy: string): Promise<number | undefined> {
  return Number(await readReplaceableFile(join(copy, REFS_DATE_FILE)).catch(() => '')) || undefined
}

/** When a ref or the default branch of the copy last changed. Undefined if it never had refs. */
export async function readRefsChangeTime(copy: string): Promise<number | undefined> {
  return (await stat(join(copy, 'packed-refs')).catch(() => undefined))?.mtimeMs
}

/**
 * Whether a bundle's refs were read from the origin before the copy's. Undefined if a date is missing, or if only the
 * copy's date is in the future. That date may come from a clock that has since been corrected, and must not outrank
 * every later export.
 */
export async function isBundleOlderThanRepository(
  seenAt: number | undefined,
  copy: string,
): Promise<boolean | undefined> {
  const own = await readRefsFetchTime(copy)
  const now = Date.now()
  return seenAt === undefined || own === undefined || (own > now && seenAt <= now) ? undefined : seenAt < own
}

/** Keeps the date as it is, because the clock of an air-gapped server can be far from that of the exporting mirror. */
export async function writeRefsFetchTime(copy: string, seenAt: number | undefined): Promise<void> {
  const file = join(copy, REFS_DATE_FILE)
  const forget = () => deleteReplaceableFile(file).then(() => fsyncDirectory(copy))
  const write = () => writeDurably(file, String(seenAt), { partial: `${file}.lock` })
  // A full disk must not fail an update that has succeeded.
  await (seenAt === undefined ? forget() : write().catch(forget))
}
