import { readFile } from 'node:fs/promises'
import { isMirrorError } from '../../base/errors.ts'
import { FileFault } from '../../terraform/hcl/file-fault.ts'
import { parseHcl1 } from '../../terraform/hcl/hcl1-syntax.ts'
import { readMap, readText, readTexts, toObject } from '../../terraform/hcl/hcl1-values.ts'
import { parseProviderSource } from '../../terraform/hcl/provider-source.ts'
import type { ProviderAddress } from '../../terraform/protocol/provider-address.ts'
import { parseVersion, type Version } from '../../terraform/protocol/version.ts'
import { rewriteLockFile } from '../rewrite-lock-file.ts'

/**
 * A hash of a scheme that no client knows. A client drops it when it installs the provider, sees that the entry has
 * changed, and writes the whole lock file exactly as it would have after finding the other hashes itself.
 */
export const PENDING = 'terramirror:pending'

export interface LockEntry {
  readonly address: ProviderAddress
  /** The address as the file spells it. */
  readonly source: string
  readonly version: Version
  readonly hashes: readonly string[]
  /** The line of its first hash, from 1. Undefined unless each hash has a line of its own, as clients write them. */
  readonly hashLine: number | undefined
}

/**
 * The entries of a lock file; undefined if it is not understood. Clients write a subset of HCL that the quick HCL 1 reader
 * covers, and the client itself still validates the file.
 */
export function parseLockEntries(text: string): LockEntry[] | undefined {
  const lines = text.split('\n')
  try {
    return readMap(parseHcl1(text).root, 'provider').flatMap((entry) => {
      const block = toObject(entry)
      const version = parseVersion(readText(block, 'version')?.text ?? '')
      const hashes = readTexts(block, 'hashes')
      const isLaidOut = hashes.every(({ text, line }) => lines[line - 1]?.trim() === `"${text}",`)
      if (version === undefined) return []
      const facts = { address: parseProviderSource(entry.text), source: entry.text, version }
      return [{ ...facts, hashes: hashes.map(({ text }) => text), hashLine: isLaidOut ? hashes[0]?.line : undefined }]
    })
  } catch (error) {
    if (error instanceof FileFault || isMirrorError(error)) return undefined
    throw error
  }
}

/**
 * Adds verified hashes to a lock file for the time of one `init`. Disposing of the result takes back what the client has
 * not adopted. If this process is killed, the file stays valid. Every entry must have a `hashLine`.
 * @throws Error if the file no longer has `text`; plain system errors
 */
export async function offerHashes(
  { file, text }: { file: string; text: string },
  additions: ReadonlyMap<LockEntry, readonly string[]>,
): Promise<AsyncDisposable> {
  const before = new Map([...additions].map(([{ hashLine }, hashes]) => [hashLine, [PENDING, ...hashes]]))
  const offered = text
    .split('\n')
    .flatMap((line, index) => [...(before.get(index + 1) ?? []).map((hash) => `    "${hash}",`), line])
    .join('\n')
  // Another `init` or a checkout may have changed it during the downloads.
  if ((await readFile(file, 'utf8')) !== text) throw new Error('the lock file has changed meanwhile')
  await rewriteLockFile(file, offered)
  return {
    async [Symbol.asyncDispose]() {
      const now = await readFile(file, 'utf8').catch(() => '')
      if (now === offered) return await rewriteLockFile(file, text)
      const ignored = (parseLockEntries(now) ?? []).filter(({ hashes }) => hashes.includes(PENDING))
      const dropped = ignored.flatMap(({ source, hashes, hashLine }) => {
        const [, added] = [...additions].find(([entry]) => entry.source === source) ?? []
        if (added === undefined || hashLine === undefined) return []
        return hashes.flatMap((hash, index) => ([PENDING, ...added].includes(hash) ? [hashLine + index] : []))
      })
      if (dropped.length === 0) return
      await rewriteLockFile(
        file,
        now
          .split('\n')
          .filter((_, index) => !dropped.includes(index + 1))
          .join('\n'),
      )
    },
  }
}
