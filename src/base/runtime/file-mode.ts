const UNSUPPORTED = new Set(['EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS'])

/**
 * Handles a `chmod` error. SMB shares and some FUSE and NFS mounts are writable, but take file modes from the mount
 * options. The mirror works there, and warns at startup if its state is not private. Other errors are rethrown.
 */
export function ignoreUnsupportedChmod(error: NodeJS.ErrnoException): void {
  if (!UNSUPPORTED.has(error.code ?? '')) throw error
}
