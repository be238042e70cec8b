/**
 * Replaces files that may be open. On an SMB share, a rename over an open file deletes that file and then fails, and
 * the name is unusable until the file is closed. While a file has no name, its only copy is its spare: `PATH#spare`.
 */
import { readFile as readFileWithCallback } from 'node:fs'
import { chmod, lstat, open, rename, rm, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { KeyedMutex } from '../concurrency/keyed-mutex.ts'
import { SingleFlight } from '../concurrency/single-flight.ts'
import { ignoreUnsupportedChmod } from '../runtime/file-mode.ts'
import { fallbackIfFileMissing, getErrnoCode } from './storage-error.ts'

const SPARE_SUFFIX = '#spare'
const RETRY_WAITS_MS = [10, 30, 100, 300, 1_000]
/** On Windows, a rename fails while a reader or a virus scanner has either file open. */
const BUSY_CODES = process.platform === 'win32' ? ['EPERM', 'EACCES', 'EBUSY'] : []

/** For small files, this takes less than half the time of `readFile` from `node:fs/promises`. */
const readFile = promisify(readFileWithCallback)
/** By path. Keeps this process from opening a file while it replaces that file. */
const locks = new KeyedMutex()
const reads = new SingleFlight<string | undefined>()

/**
 * Renames a file atomically, over any file at `to`. Waits briefly for other programs to close that file.
 * @throws plain system errors; Error if the old file is gone, and the new one stays as its spare
 */
export async function replaceFile(from: string, to: string): Promise<void> {
  using _lock = await locks.lock(to)
  try {
    return await renameWithRetries(from, to)
  } catch (error) {
    if (getErrnoCode(error) !== 'ENOENT') throw error
  }
  const spare = to + SPARE_SUFFIX
  // This fails too if the file or the directory is really missing.
  await rename(from, spare)
  await renameWithRetries(spare, to, ['ENOENT']).catch((cause: unknown) => {
    throw new Error(`another program has the file open, so its new content is in ${spare}`, { cause })
  })
}

/**
 * Like `replaceFile`, for a file that readers keep open for long. The file is missing for a moment, so call
 * `restoreSpare` before you open it. The name `from` may be unusable afterward.
 * @throws plain system errors
 */
export async function replaceOpenFile(from: string, to: string): Promise<void> {
  using _lock = await locks.lock(to)
  if (!(await exists(to))) return await renameWithRetries(from, to)
  const spare = to + SPARE_SUFFIX
  await renameWithRetries(to, spare)
  try {
    await renameWithRetries(from, to)
  } catch (error) {
    await rename(spare, to).catch(() => undefined)
    throw error
  }
  await fsyncDirectory(dirname(to))
  await deleteOpenFile(spare, from)
}

/**
 * Deletes a file by way of the unused path `trash`, so that its own name is usable at once.
 * @throws plain system errors
 */
export async function deleteOpenFile(path: string, trash: string): Promise<void> {
  try {
    await rename(path, trash)
  } catch {
    // A full disk may have no room for the new name.
    return await rm(path)
  }
  await rm(trash, { force: true })
}

/**
 * Reads a small text file that `replaceFile` may be replacing. Undefined if neither it nor its spare exists.
 * @throws plain system errors
 */
export function readReplaceableFile(path: string): Promise<string | undefined> {
  return reads.run(path, async () => {
    using _lock = await locks.lock(path)
    const text = await fallbackIfFileMissing(readFile(path, 'utf8'), undefined)
    if (text !== undefined) return text
    return (await moveSpareIntoPlace(path)) ? await readFile(path, 'utf8') : undefined
  }).done
}

/**
 * Deletes a file and its spare. False if there was no such file.
 * @throws plain system errors
 */
export async function deleteReplaceableFile(path: string): Promise<boolean> {
  await deleteSpare(path)
  using _lock = await locks.lock(path)
  return (await fallbackIfFileMissing(rm(path), false)) !== false
}

/**
 * Brings back a file that a failed or killed replacement left without its name.
 * @throws plain system errors
 */
export async function restoreSpare(path: string): Promise<void> {
  await locks.run(path, () => moveSpareIntoPlace(path))
}

/**
 * Keeps an outdated spare from coming back if the file goes missing.
 * @throws plain system errors
 */
export async function deleteSpare(path: string): Promise<void> {
  await locks.run(path, () => fallbackIfFileMissing(rm(path + SPARE_SUFFIX), undefined))
}

/** For listings, in which a spare stands for its file. */
export function withoutSpareSuffix(name: string): string {
  return name.endsWith(SPARE_SUFFIX) ? name.slice(0, -SPARE_SUFFIX.length) : name
}

/**
 * Writes a file so that readers see the old or the new content, never a part. `mode` ignores the umask. Concurrent
 * writers each need their own `partial` path. With the default path, the next write cleans up after a killed one.
 * @throws plain system errors, and any error of `content`
 */
export async function writeAtomically(
  path: string,
  content: string | AsyncIterable<Uint8Array>,
  { mode, partial = `${path}.partial` }: { mode?: number; partial?: string } = {},
): Promise<void> {
  try {
    // Writing to a link of that name would change another file.
    await rm(partial, { force: true })
    await writeFile(partial, content, { mode, flush: true })
    if (mode !== undefined) await chmod(partial, mode).catch(ignoreUnsupportedChmod)
    await replaceFile(partial, path)
  } finally {
    await rm(partial, { force: true })
  }
}

/** Like `writeAtomically`, and the new file survives a power failure if its directory does. */
export async function writeDurably(...[path, content, options]: Parameters<typeof writeAtomically>): Promise<void> {
  await writeAtomically(path, content, options)
  await fsyncDirectory(dirname(path))
}

/** Syncs the entries of a directory. Windows, and some SMB, FUSE and VM shares, cannot do that. */
export async function fsyncDirectory(directory: string): Promise<void> {
  if (process.platform === 'win32') return
  await using handle = await open(directory, 'r')
  await handle.sync().catch((error: unknown) => {
    if (!['EINVAL', 'ENOTSUP', 'ENOSYS'].includes(getErrnoCode(error) ?? '')) throw error
  })
}

async function moveSpareIntoPlace(path: string): Promise<boolean> {
  const spare = path + SPARE_SUFFIX
  const isOnlyCopy = (await exists(spare)) && !(await exists(path))
  if (isOnlyCopy) await rename(spare, path)
  return isOnlyCopy
}

async function exists(path: string): Promise<boolean> {
  return (await fallbackIfFileMissing(lstat(path), undefined)) !== undefined
}

async function renameWithRetries(from: string, to: string, codes: readonly string[] = BUSY_CODES): Promise<void> {
  for (const waitMs of RETRY_WAITS_MS) {
    try {
      return await rename(from, to)
    } catch (error) {
      if (!codes.includes(getErrnoCode(error) ?? '')) throw error
    }
    await sleep(waitMs)
  }
  await rename(from, to)
}
