const UNSUPPORTED = new Set(['EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS'])

/**
 * Handles the error of a `chmod`. SMB shares and some FUSE and NFS mounts let files be written but take their modes from
 * the mount options. The mirror works there, and warns at startup if its state is not private. Other errors are thrown.
 */
export function ignoreFixedMode(error: NodeJS.ErrnoException): void {
  if (!UNSUPPORTED.has(error.code ?? '')) throw error
}
