import type { Stats } from 'node:fs'
import { mkdir, realpath, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { isMirrorError, MirrorError } from '../../../base/errors.ts'
import { fsyncDirectory } from '../../../base/files/replace-file.ts'
import { getErrnoCode, toStorageError } from '../../../base/files/storage-error.ts'

/** The data directory or state directory of the configuration. */
export interface DataOrStateDirectorySetting {
  /** For messages. */
  readonly name: 'data directory' | 'state directory'
  readonly key: 'dataDir' | 'stateDir'
  /** Absolute. */
  readonly path: string
  /** Permissions of the new directory and its new parents. */
  readonly mode: number
}

/**
 * Creates the directory and its parents, unless they exist. Throws plain system errors. It avoids the recursive `mkdir`
 * of Node.js, which does not report a read-only file system, and hangs if a parent rejects new directories.
 */
export async function createStorageRoot({
  path,
  mode,
}: Pick<DataOrStateDirectorySetting, 'path' | 'mode'>): Promise<void> {
  try {
    await mkdir(path, { mode })
  } catch (error) {
    const parent = dirname(path)
    if (getErrnoCode(error) === 'EEXIST' && (await isDirectory(path))) return
    if (getErrnoCode(error) !== 'ENOENT' || (await isDirectory(parent))) throw error
    await createStorageRoot({ path: parent, mode })
    return createStorageRoot({ path, mode })
  }
  // A parent without read permission cannot be synced, but the directory exists.
  await fsyncDirectory(dirname(path)).catch(() => undefined)
}

/** Explains why the directory cannot be used, and what to do. A `MirrorError` passes through. */
export async function explainStorageRootError(
  { name, key, path }: DataOrStateDirectorySetting,
  cause: unknown,
): Promise<MirrorError> {
  const remedy = isMirrorError(cause) ? undefined : remedies[getErrnoCode(cause) ?? '']
  if (remedy === undefined) return toStorageError(`open ${name}`, path, cause)
  const { found, stats } = await nearest(path)
  const owner = `mode 0${(stats.mode & 0o7777).toString(8)}, owner ${stats.uid}:${stats.gid}`
  const where = found === path ? owner : `${found} has ${owner}`
  const advice = remedy === changeOwner ? await explainOwnerChange(found) : remedy
  const message = `Cannot write ${name} ${path} as uid ${process.geteuid?.() ?? 'unknown'}, ${where}: ${getErrnoCode(cause)}. ${advice}, or choose another ${key}.`
  return new MirrorError('CONFIGURATION', message, { key }, cause)
}

const changeOwner = 'Change its owner'
const moveAway = 'Move the file that is in its place'

const remedies: Readonly<Record<string, string>> = {
  EACCES: changeOwner,
  EPERM: changeOwner,
  EROFS: 'Its file system is read-only: mount it writable',
  ENOTDIR: moveAway,
  EEXIST: moveAway,
  ENOENT: 'No directory can be created there',
}

async function explainOwnerChange(directory: string): Promise<string> {
  // With OnRootMismatch, a kubelet skips a volume whose pod has a new user but the same fsGroup.
  if (process.env.KUBERNETES_SERVICE_HOST)
    return 'Change its owner, start the pod once with an fsGroup and fsGroupChangePolicy: Always'
  // systemd can map the owners in a unit's `StateDirectory`, so the uid of this process may be the wrong one to set.
  const unitDirectory = process.env.STATE_DIRECTORY
  if (!unitDirectory) return changeOwner
  const resolveLinks = (path: string) => realpath(path).catch(() => path)
  const isInside = (await resolveLinks(directory)).startsWith(`${await resolveLinks(unitDirectory)}/`)
  return isInside ? `Run "chown -R --reference=${unitDirectory}/ ${directory}" as root` : changeOwner
}

async function isDirectory(path: string): Promise<boolean> {
  return stat(path).then(
    (stats) => stats.isDirectory(),
    () => false,
  )
}

/** The directory itself, or its nearest existing parent. */
async function nearest(path: string): Promise<{ found: string; stats: Stats }> {
  const stats = await stat(path).catch(() => undefined)
  return stats === undefined ? nearest(dirname(path)) : { found: path, stats }
}
