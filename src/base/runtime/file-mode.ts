import type { Stats } from 'node:fs'

const UNSUPPORTED = new Set(['EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS'])

/**
 * Handles a `chmod` error. SMB shares and some FUSE and NFS mounts are writable, but take file modes from the mount
 * options. The mirror works there, and warns at startup if its state is not private. Other errors are rethrown.
 */
export function ignoreUnsupportedChmod(error: NodeJS.ErrnoException): void {
  if (!UNSUPPORTED.has(error.code ?? '')) throw error
}

/**
 * Whether this user has access only as a member of the file's group, and so cannot change its mode. That is how a
 * kubelet hands a volume to a pod with a new user ID: it gives `fsGroup` access, and keeps the owners.
 */
export function isSharedOnlyByGroup({ uid, mode }: Pick<Stats, 'uid' | 'mode'>): boolean {
  const user = process.geteuid?.() ?? 0
  const canChangeMode = user === 0 || user === uid
  return !canChangeMode && (mode & 0o007) === 0
}
