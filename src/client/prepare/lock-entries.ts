import { readFile, rm } from 'node:fs/promises'
import { isDeepStrictEqual } from 'node:util'
import { isMirrorError } from '../../base/errors.ts'
import { writeUserFileAtomically } from '../../base/files/replace-user-file.ts'
import { fallbackIfFileMissing } from '../../base/files/storage-error.ts'
import { parseLockFile } from '../../terraform/hcl/lock-file.ts'
import { detectLockFileClient, formatLockFile } from '../../terraform/hcl/lock-file-format.ts'
import { displayHostname } from '../../terraform/protocol/hostname.ts'
import type { ProviderAddress } from '../../terraform/protocol/provider-address.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import { rewriteLockFile } from '../rewrite-lock-file.ts'

/**
 * A hash of a scheme that no client knows. A client drops it when it installs the provider, sees that the entry has
 * changed, and writes the whole lock file exactly as it would have after finding the other hashes itself.
 */
export const LOCK_FILE_PLACEHOLDER_HASH = 'terramirror:pending'

export interface LockFileEntry {
  readonly address: ProviderAddress
  /** The address as lock files and `.terraform/providers` spell it. */
  readonly source: string
  readonly version: Version
  readonly constraints: string | undefined
  readonly hashes: readonly string[]
}

export interface LockFileSnapshot {
  readonly path: string
  /** Undefined if the file does not exist. */
  readonly text: string | undefined
  /** Undefined if the file is not understood. */
  readonly entries: readonly LockFileEntry[] | undefined
}

/** The entry of a version that is not locked yet. */
export function createLockFileEntry(address: ProviderAddress, version: Version): LockFileEntry {
  return { address, source: formatLockFileAddress(address), version, constraints: undefined, hashes: [] }
}

export function formatLockFileAddress({ hostname, namespace, type }: ProviderAddress): string {
  return `${displayHostname(hostname)}/${namespace}/${type}`
}

/** Does not throw: the client reports a file that is invalid or unreadable. */
export async function readLockFileSnapshot(path: string): Promise<LockFileSnapshot> {
  const text = await fallbackIfFileMissing(readFile(path, 'utf8'), undefined).catch(() => null)
  if (text === null) return { path, text: '', entries: undefined }
  try {
    const providers = await parseLockFile(text ?? '')
    return { path, text, entries: providers.map((each) => ({ ...each, source: formatLockFileAddress(each.address) })) }
  } catch (error) {
    if (isMirrorError(error)) return { path, text, entries: undefined }
    throw error
  }
}

/**
 * Puts verified entries into a lock file for the duration of one `init`, replacing those of the same providers. If this
 * process is killed, the file stays valid.
 * @returns a function that reverts the entries that the client has not adopted. It resolves to false if the client
 *   chose a locked version whose entry was replaced, or succeeded without installing an offered provider. The file is
 *   then restored, and the client must run again.
 * @throws Error if the file has changed since it was opened; plain system errors
 */
export async function writePendingLockEntries(
  { path, text, entries: before = [] }: LockFileSnapshot,
  offered: readonly LockFileEntry[],
): Promise<(hasSucceeded: boolean) => Promise<boolean>> {
  const findIn = (entries: readonly LockFileEntry[], { source }: LockFileEntry) =>
    entries.find((it) => it.source === source)
  const written = formatLockFile(
    [
      ...before.filter((entry) => findIn(offered, entry) === undefined),
      ...offered.map((entry) => ({ ...entry, hashes: [...entry.hashes, LOCK_FILE_PLACEHOLDER_HASH] })),
    ],
    detectLockFileClient(text ?? '', offered),
  )
  // Another `init` or a checkout may have changed it during the downloads.
  if ((await readLockFileSnapshot(path)).text !== text) throw new Error('the lock file has changed meanwhile')
  await (text === undefined ? writeUserFileAtomically(path, written) : rewriteLockFile(path, written))

  return async (hasSucceeded) => {
    const { text: now, entries: found } = await readLockFileSnapshot(path)
    if (now === undefined || found === undefined) return true
    const after = found.flatMap((entry) =>
      entry.hashes.includes(LOCK_FILE_PLACEHOLDER_HASH) ? (findIn(before, entry) ?? []) : [entry],
    )
    const hasLostHashes = offered.some((entry) => {
      const locked = findIn(before, entry)?.version
      return locked !== undefined && locked !== entry.version && locked === findIn(found, entry)?.version
    })
    // Another `init` that shares `.terraform/providers` may have installed the provider first.
    const hasSkipped =
      hasSucceeded && offered.some((entry) => findIn(found, entry)?.hashes.includes(LOCK_FILE_PLACEHOLDER_HASH))
    const isFinal = !hasLostHashes && !hasSkipped
    // A client does not write a file whose versions and hashes stay the same.
    if (!isFinal || isDeepStrictEqual(summarize(after), summarize(before))) await restoreLockFile({ path, text })
    else if (found.some(({ hashes }) => hashes.includes(LOCK_FILE_PLACEHOLDER_HASH)))
      await rewriteLockFile(path, formatLockFile(after, detectLockFileClient(now, after)))
    return isFinal
  }
}

/** Gives a lock file its former text again, or removes it if it had none. Throws plain system errors. */
export async function restoreLockFile({ path, text }: Pick<LockFileSnapshot, 'path' | 'text'>): Promise<void> {
  if (text === undefined) await rm(path, { force: true })
  else if ((await readFile(path, 'utf8')) !== text) await rewriteLockFile(path, text)
}

function summarize(entries: readonly LockFileEntry[]): Set<string> {
  return new Set(entries.map(({ source, version, hashes }) => [source, version, ...hashes.toSorted()].join(' ')))
}
