import type { Stats } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { userInfo } from 'node:os'
import { attempt } from '../base/errors.ts'

/** Write permission for a user's private group does not count. Systems with the umask 002 give every user such a group. */
export async function isWritableByOthers({ mode, uid, gid }: Stats): Promise<boolean> {
  if ((mode & 0o002) !== 0) return true
  if ((mode & 0o020) === 0) return false
  if (uid !== process.geteuid?.() || gid !== process.getegid?.()) return true
  const groups = (await readFile('/etc/group', 'utf8').catch(() => '')).split('\n').map((line) => line.split(':'))
  const [name, , , members = ''] = groups.find(([, , id]) => id === String(gid)) ?? []
  // A directory service or a container's runtime has defined the group.
  if (name === undefined) return gid !== uid
  const user = attempt(userInfo)?.username
  return name !== user || !['', user].includes(members)
}
