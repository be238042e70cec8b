import { spawnSync } from 'node:child_process'
import { prefers } from '../prerequisites.ts'

/** A UID without an account on this machine. Some container platforms run everything as such a user, in group 0. */
export const ARBITRARY_UID = 54321

/** Whether a process can be started with its own mounts and as another user. That requires root. */
export const canUseMountNamespaces = prefers(
  'mount namespaces',
  spawnSync('unshare', ['--mount', 'setpriv', '--version']).status === 0,
)

type Command = readonly [string, ...string[]]

/** Wraps a command so that `tree` is read-only for it. Returns the command unchanged if that is not permitted. */
export function withReadOnlyMount(tree: string, command: Command): Command {
  if (!canUseMountNamespaces) return command
  const script = 'mount --bind "$1" "$1" && mount -o remount,bind,ro "$1" && shift && exec "$@"'
  return ['unshare', '--mount', 'sh', '-c', script, 'sh', tree, ...command]
}

/** Wraps a command to run as `ARBITRARY_UID`, without privileges. */
export function asUnprivilegedUser(command: Command): Command {
  const flags = [
    '--reuid',
    String(ARBITRARY_UID),
    '--regid',
    '0',
    '--clear-groups',
    '--inh-caps=-all',
    '--no-new-privs',
  ]
  return ['setpriv', ...flags, ...command]
}
