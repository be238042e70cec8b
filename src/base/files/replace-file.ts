import { chmod, open, rename, rm, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { ignoreUnsupportedChmod } from '../runtime/file-mode.ts'
import { getErrnoCode } from './storage-error.ts'

const WINDOWS_WAITS_MS = [10, 30, 100, 300, 1_000]

/**
 * `rename`, with brief retries on Windows, where it fails while a reader or a virus scanner has either file open.
 * @throws plain system errors
 */
export async function renameWithWindowsRetries(from: string, to: string): Promise<void> {
  for (const waitMs of process.platform === 'win32' ? WINDOWS_WAITS_MS : []) {
    try {
      return await rename(from, to)
    } catch (error) {
      if (!['EPERM', 'EACCES', 'EBUSY'].includes(getErrnoCode(error) ?? '')) throw error
    }
    await sleep(waitMs)
  }
  await rename(from, to)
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
    await renameWithWindowsRetries(partial, path)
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
