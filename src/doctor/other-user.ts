import { constants } from 'node:fs'
import { access, readFile, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { getErrnoCode } from '../base/files/storage-error.ts'

/** Returns the owner of `path` if the current user may not read it. Undefined if it is readable or does not exist. */
export async function findOwnerIfUnreadable(path: string): Promise<string | undefined> {
  try {
    await access(path, constants.R_OK)
    return undefined
  } catch (error) {
    return getErrnoCode(error) === 'EACCES' ? findOwner(path) : undefined
  }
}

/** The name of the user who owns a path, or else its nearest accessible ancestor. */
async function findOwner(path: string): Promise<string> {
  const stats = await stat(path).catch(() => undefined)
  if (stats === undefined) return findOwner(dirname(path))
  const users = await readFile('/etc/passwd', 'utf8').catch(() => '')
  const name = users.split('\n').find((line) => line.split(':')[2] === String(stats.uid))
  return name?.split(':')[0] ?? `uid ${stats.uid}`
}
