import { constants } from 'node:fs'
import { access, readFile, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { errnoOf } from '../base/files/storage-error.ts'

/**
 * The user as whom to run this, if `path` belongs to another user and this one may not read it. Undefined if it can be
 * read, or does not exist.
 */
export async function findOtherUser(path: string): Promise<string | undefined> {
  try {
    await access(path, constants.R_OK)
    return undefined
  } catch (error) {
    return errnoOf(error) === 'EACCES' ? findOwner(path) : undefined
  }
}

/** The name of the user who owns a path, or else the nearest directory above it that can be seen. */
async function findOwner(path: string): Promise<string> {
  const facts = await stat(path).catch(() => undefined)
  if (facts === undefined) return findOwner(dirname(path))
  const users = await readFile('/etc/passwd', 'utf8').catch(() => '')
  const name = users.split('\n').find((line) => line.split(':')[2] === String(facts.uid))
  return name?.split(':')[0] ?? `uid ${facts.uid}`
}
