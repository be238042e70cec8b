import { readFile, realpath, stat } from 'node:fs/promises'

export const REPLACED_MOUNT_REMEDY = 'Restart the container, and mount the directory instead of the file.'

/**
 * Describes each file that is mounted by itself and no longer has a name on the host. The mount keeps the old contents.
 * Kubernetes can leave a `subPath` mount in this state although nothing has changed, so it is never an error.
 * Never rejects.
 */
export async function describeReplacedMounts(files: readonly string[]): Promise<string[]> {
  const descriptions: string[] = []
  for (const file of new Set(files)) {
    if (await isReplacedMount(file).catch(() => false))
      descriptions.push(`${file} may be outdated: it is mounted by itself, and the host has replaced or deleted it`)
  }
  return descriptions
}

async function isReplacedMount(file: string): Promise<boolean> {
  const { nlink } = await stat(file)
  if (nlink > 0) return false
  // A shell's here-document has no links either, and some file systems do not count them.
  const mountPoints = await listMountPoints()
  return mountPoints.includes(await realpath(file))
}

async function listMountPoints(): Promise<string[]> {
  const mounts = (await readFile('/proc/self/mountinfo', 'utf8')).split('\n')
  return mounts.map((line) => decodeOctalEscapes(line.split(' ')[4] ?? ''))
}

function decodeOctalEscapes(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 8)))
}
