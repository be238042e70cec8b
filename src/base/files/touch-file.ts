import { open, utimes } from 'node:fs/promises'
import { getErrnoCode } from './storage-error.ts'

/**
 * Sets a file's modification time to now, even if another user owns the file. The file must not be empty, and others
 * must change it only by replacing it.
 * @throws plain system errors
 */
export async function touchFile(path: string): Promise<void> {
  const now = new Date()
  try {
    await utimes(path, now, now)
  } catch (error) {
    if (getErrnoCode(error) !== 'EPERM') throw error
    // Only the owner may set the times, but any write updates them.
    await using file = await open(path, 'r+')
    const { buffer, bytesRead } = await file.read({ length: 1, position: 0 })
    await file.write(buffer, 0, bytesRead, 0)
  }
}
