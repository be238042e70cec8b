import { realpath, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { listMountPoints } from '../base/files/mounts.ts'

export const REPLACED_MOUNT_REMEDY =
  'New bans and revocations in it do not apply. Restart the container, mount a directory, and replace only the files in it.'

/**
 * Describes each file whose mount, or whose directory's mount, no longer has a name on the host, and so never changes.
 * Kubernetes can leave a `subPath` mount in this state although nothing has changed, so it is never an error.
 * Never rejects.
 */
export async function describeReplacedMounts(files: readonly string[]): Promise<string[]> {
  const descriptions: string[] = []
  for (const file of new Set(files)) {
    if (await isReplacedMount(file).catch(() => false))
      descriptions.push(`${file} may be outdated: it is mounted by itself, and the host has replaced or deleted it`)
    else if (await isReplacedMount(dirname(file)).catch(() => false))
      descriptions.push(`${file} may be outdated: the host has replaced or deleted its mounted directory`)
  }
  return descriptions
}

async function isReplacedMount(file: string): Promise<boolean> {
  const { nlink } = await stat(file)
  if (nlink > 0) return false
  // A shell's here-document has no links either, and some file systems do not count them.
  const target = await realpath(file)
  return (await listMountPoints()).some(({ path }) => path === target)
}
