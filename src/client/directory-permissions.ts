import { readFileSync, type Stats } from 'node:fs'
import { userInfo } from 'node:os'
import { tryOrUndefined } from '../base/errors.ts'

/** Write permission for a user's private group does not count. Systems with umask 002 give every user one. */
export function isWritableByOthers({ mode, uid, gid }: Stats): boolean {
  if ((mode & 0o002) !== 0) return true
  if ((mode & 0o020) === 0) return false
  if (uid !== process.geteuid?.() || gid !== process.getegid?.()) return true
  const groups = (tryOrUndefined(() => readFileSync('/etc/group', 'utf8')) ?? '')
    .split('\n')
    .map((line) => line.split(':'))
  const [name, , , members = ''] = groups.find(([, , id]) => id === String(gid)) ?? []
  // A directory service or a container's runtime has defined the group.
  if (name === undefined) return gid !== uid
  const user = tryOrUndefined(userInfo)?.username
  return name !== user || !['', user].includes(members)
}

/** True for a directory of this user that no one else can write to. Pass the result of `lstat`. */
export function isPrivateDirectory(stats: Stats): boolean {
  return stats.isDirectory() && stats.uid === process.geteuid?.() && !isWritableByOthers(stats)
}
