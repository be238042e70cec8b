import { randomUUID } from 'node:crypto'
import { rename, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { getErrnoCode } from '../../../base/files/storage-error.ts'

/** Files reach these directories by a rename, which cannot cross file systems. `state` has its own `tmp`. */
const RENAME_TARGETS = ['blobs', 'records', 'metadata', 'git', 'journals', 'quarantine']

export const CROSS_DEVICE_REMEDY = 'Mount or link the whole directory instead of its parts.'

/**
 * Describes the parts of a data directory or state directory that are on another file system; undefined if there are
 * none. Such a mirror can still serve what it has. Changes nothing, and never rejects.
 */
export async function findCrossDeviceProblem(root: string): Promise<string | undefined> {
  const parts: string[] = []
  for (const name of ['tmp', ...RENAME_TARGETS]) {
    if (await isOnOtherMount(join(root, name), root)) parts.push(join(root, name))
  }
  if (parts.length === 0) return undefined
  const verb = parts.length === 1 ? 'is' : 'are'
  return `${parts.join(' and ')} ${verb} on another file system or mount than ${root}, so moving files into place fails (EXDEV)`
}

async function isOnOtherMount(part: string, root: string): Promise<boolean> {
  const [own, other] = await Promise.all([part, root].map((path) => stat(path).catch(() => undefined)))
  if (own === undefined || other === undefined) return false
  // Two mounts of one file system have the same device. Linux compares the mounts before it looks for the file.
  const missing = randomUUID()
  return (
    own.dev !== other.dev || (await rename(join(root, missing), join(part, missing)).catch(getErrnoCode)) === 'EXDEV'
  )
}
