import { existsSync } from 'node:fs'
import { lstat, mkdir, rename, rmdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { isMirrorError, MirrorError } from '../base/errors.ts'
import { toStorageError } from '../base/files/storage-error.ts'
import { printNotice } from '../command-line/terminal/output.ts'
import { lockDirectory } from './directory-lock.ts'
import { isPrivateDirectory, isWritableByOthers } from './directory-permissions.ts'
import { findClientCacheDirectory, findConfiguredClientCacheDirectory } from './user-directories.ts'

const ADOPTION_WAIT_MS = 90_000

/**
 * Creates the cache directory for this user alone. Whoever can write there decides which programs Terraform runs.
 * @throws MirrorError `CONFIGURATION` if it cannot be created, or if other users can write to it; `STORAGE_FULL`
 */
export async function createCacheDirectory(): Promise<string> {
  const [cache, volume, user] = [findClientCacheDirectory(), findConfiguredClientCacheDirectory(), process.geteuid?.()]
  try {
    const isNew = (await mkdir(cache, { recursive: true, mode: 0o700 })) !== undefined
    if (user === undefined) return cache
    // On a shared volume, someone else may have just taken the name.
    const stats = await (cache === volume ? stat : lstat)(cache)
    const isForeign = stats.uid !== 0 && stats.uid !== user
    if (isForeign || isWritableByOthers(stats)) {
      // A file system that ignores modes would otherwise gain a directory with each attempt.
      if (isNew) await rmdir(cache).catch(() => undefined)
      const problem = isForeign ? 'belongs to another user' : 'is writable for other users'
      const message = `the cache directory ${cache} ${problem}; set TERRAMIRROR_CACHE_DIR to one of your own`
      throw new MirrorError('CONFIGURATION', message, {})
    }
    if (cache === volume) return cache
    if (isNew) await warnOfUntrusted([join(volume, 'mirror'), join(volume, `user-${user}`)], cache)
    await adoptItems(join(volume, 'mirror'), cache)
    return cache
  } catch (error) {
    throw toCacheDirectoryError(error)
  }
}

async function warnOfUntrusted(directories: readonly string[], cache: string): Promise<void> {
  for (const directory of directories) {
    if (await lstat(directory).then(isPrivateDirectory, () => true)) continue
    const problem = `${directory} is not used, because other users could have replaced its providers`
    printNotice(
      `warning: ${problem}. The cache is now ${cache}. Delete the older ones, and keep the modes of this one private`,
    )
  }
}

/** The volume may have this user's items at its top, which an air-gapped machine cannot fetch again. */
async function adoptItems(earlier: string, cache: string): Promise<void> {
  const [data, unfinished] = [join(cache, 'mirror'), join(cache, 'mirror.adopting')]
  if (existsSync(data) || !(await lstat(earlier).then(isPrivateDirectory, () => false))) return
  await using _lock = await lockDirectory(join(cache, 'locks', 'adopt'), AbortSignal.timeout(ADOPTION_WAIT_MS))
  if (existsSync(data)) return
  const { copyBuiltInMirrorDataWithPins } = await import('./built-in-mirror/local-merge.ts')
  await copyBuiltInMirrorDataWithPins(earlier, unfinished)
  await rename(unfinished, data)
  printNotice(
    `other users can write beside ${earlier}, so its items are now in ${data}. You can delete the old directory`,
  )
}

/** Adds the remedy to an error of the file system. */
export function toCacheDirectoryError(error: unknown): MirrorError {
  const converted = toStorageError('use the cache directory', findClientCacheDirectory(), error)
  if (isMirrorError(error) || converted.is('STORAGE_FULL')) return converted
  const message = `${converted.message} Set TERRAMIRROR_CACHE_DIR to a directory that you can write to.`
  return new MirrorError('CONFIGURATION', message, {}, error)
}
