import { readFile, realpath } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { isMirrorError } from '../../base/errors.ts'
import { getErrnoCode } from '../../base/files/storage-error.ts'
import { decodeTerraformFileOrProblem } from '../../terraform/hcl/file-encoding.ts'
import { LOCK_FILE_NAME, parseLockFile } from '../../terraform/hcl/lock-file.ts'
import { detectLockFileClient, formatLockFile } from '../../terraform/hcl/lock-file-format.ts'
import { formatProviderAddress } from '../../terraform/protocol/provider-address.ts'
import { LOCK_FILE_PLACEHOLDER_HASH } from '../prepare/lock-entries.ts'
import { rewriteLockFile } from '../rewrite-lock-file.ts'
import { checkLockEntryHashes, type LockFileCompletionOptions } from './check-entry-hashes.ts'
import type { ProviderHashFetcher } from './provider-hash-fetcher.ts'

/** The header, or an entry. It distinguishes a renamed lock file from a `.tf` file, which may parse as empty. */
const LOCK_CONTENT = /^# This file is maintained automatically|^[ \t]*provider\s+"[^"/]+\/[^"]+"/m
const EMPTY = 'locks no providers, so nothing was checked. If the configuration needs any, run "init" to add them'

/** What happened to one lock file. Messages name the file. */
export interface LockFileCompletionResult {
  readonly file: string
  readonly status: 'complete' | 'updated' | 'incomplete' | 'failed'
  /** The hashes that were added, or that an incomplete file lacks. */
  readonly providers: readonly { readonly address: string; readonly version: string; readonly hashes: string[] }[]
  readonly errors: readonly string[]
  readonly warnings: readonly string[]
  /** The `h1:` hashes that only a download of other platforms could verify. */
  readonly unverified: readonly string[]
}

/** Such a file counts as complete, because clients leave one behind when the last provider is removed. */
export function isEmptyLockFile({ warnings }: LockFileCompletionResult): boolean {
  return warnings.some((text) => text.endsWith(EMPTY))
}

/** Adds the missing hashes to a lock file, unless `check` is set. A file with an error is left as it is. */
export async function addMissingLockFileHashes(
  file: string,
  fetcher: ProviderHashFetcher,
  options: LockFileCompletionOptions & { readonly check: boolean },
): Promise<LockFileCompletionResult> {
  const fail = (error: string): LockFileCompletionResult => ({
    file,
    status: 'failed',
    providers: [],
    errors: [error],
    warnings: [],
    unverified: [],
  })
  try {
    const bytes = await readFile(file)
    const decoded = decodeTerraformFileOrProblem(bytes, 'hcl')
    if ('problem' in decoded) return fail(`${file} ${decoded.problem}`)
    if (basename(file) !== LOCK_FILE_NAME && !LOCK_CONTENT.test(decoded.text))
      return fail(
        `${file} is not a lock file; name a directory, or a file such as ${join(dirname(file), LOCK_FILE_NAME)}`,
      )
    const entries = await parseLockFile(decoded.text, file)
    const completions = await Promise.all(
      entries.map(async (entry) => {
        const name = { address: formatProviderAddress(entry.address), version: entry.version }
        const completion = await checkLockEntryHashes(entry, fetcher, options)
        if (entry.hashes.includes(LOCK_FILE_PLACEHOLDER_HASH)) {
          const remedy = options.check ? 'run "terramirror lock" to remove it' : 'an update of the file removes it'
          completion.warnings.push(
            `an interrupted "terramirror exec" left the hash "${LOCK_FILE_PLACEHOLDER_HASH}"; ${remedy}`,
          )
        }
        return { entry, name, ...completion }
      }),
    )
    const listMessages = (kind: 'problems' | 'warnings'): string[] =>
      completions.flatMap(({ entry, name, [kind]: texts }) =>
        [...new Set(texts)].map((text) => `${file}:${entry.line}: ${name.address} ${name.version}: ${text}`),
      )
    const result = {
      file,
      providers: [],
      errors: listMessages('problems'),
      warnings: entries.length === 0 ? [`${file} ${EMPTY}`] : listMessages('warnings'),
      unverified: completions.flatMap(({ unverified }) => unverified),
    }
    if (result.errors.length > 0) return { ...result, status: 'failed' }
    const providers = completions.flatMap(({ name, missing }) =>
      missing.length > 0 ? [{ ...name, hashes: missing }] : [],
    )
    const isPending = entries.some(({ hashes }) => hashes.includes(LOCK_FILE_PLACEHOLDER_HASH))
    if (providers.length === 0 && !isPending) return { ...result, status: 'complete' }
    if (options.check) return { ...result, status: 'incomplete', providers }
    // The mirror may have taken minutes.
    if (!bytes.equals(await readFile(file))) return fail(`${file} was changed in the meantime; run the command again`)
    const completed = completions.map(({ entry, missing }) => ({
      ...entry,
      hashes: [...entry.hashes.filter((hash) => hash !== LOCK_FILE_PLACEHOLDER_HASH), ...missing],
    }))
    await rewriteLockFile(await realpath(file), formatLockFile(completed, detectLockFileClient(decoded.text, entries)))
    return { ...result, status: 'updated', providers }
  } catch (error) {
    if (isMirrorError(error)) return fail(error.message)
    if (getErrnoCode(error) === undefined) throw error
    return fail(`${file} cannot be read or replaced (${getErrnoCode(error)})`)
  }
}
