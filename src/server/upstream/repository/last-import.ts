import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { computeCopyFingerprint } from './copy-fingerprint.ts'

/** Nothing removes this file. It describes the copy too, so any change makes it invalid, even by an older release. */
export const LAST_IMPORT_FILE = 'last-import'

/** Records that a copy has all refs of the bundles with this `refsDigest`. A failure only slows the next import. */
export async function recordLastImport(copy: string, refsDigest: string): Promise<void> {
  await computeCopyFingerprint(copy, refsDigest)
    .then((fingerprint) => writeFile(join(copy, LAST_IMPORT_FILE), fingerprint))
    .catch(() => undefined)
}

/** True if `recordLastImport` got this `refsDigest`, and the copy has the same refs and object files as then. */
export async function matchesLastImport(copy: string, refsDigest: string): Promise<boolean> {
  const compare = async () =>
    (await readFile(join(copy, LAST_IMPORT_FILE), 'utf8')) === (await computeCopyFingerprint(copy, refsDigest))
  return await compare().catch(() => false)
}
