import { randomBytes } from 'node:crypto'
import { MirrorError } from '../../base/errors.ts'
import { AtomicWriteDirectory } from '../../base/files/atomic-write-directory.ts'

/** Name of the file in `stateDir`. */
export const ADMIN_TOKEN_FILE = 'admin-token'

/**
 * Returns the admin API's main token: the configured token, or else the token in `stateDir/admin-token` (mode 0600),
 * where commands of the same user find it. A missing file is created, but the directory must exist.
 * @throws MirrorError `CONFIGURATION` if the file contains no token; `STORAGE_FULL`, `STORAGE_FAILED`
 */
export async function loadOrCreateAdminToken(
  configured: string | undefined,
  stateDir: string,
): Promise<{ token: string; name: string }> {
  if (configured !== undefined) return { token: configured, name: 'admin.token' }
  const directory = new AtomicWriteDirectory(stateDir, { mode: 0o700, content: 'the token of the admin API is' })
  const stored = (await directory.read(ADMIN_TOKEN_FILE))?.trim()
  if (stored !== undefined && !/^[\x21-\x7e]+$/.test(stored)) {
    const message = `${directory.file(ADMIN_TOKEN_FILE)} contains no token; delete the file, and the next start creates a new one`
    throw new MirrorError('CONFIGURATION', message, { key: 'admin.token' })
  }
  const token = stored ?? randomBytes(32).toString('base64url')
  await directory.write(ADMIN_TOKEN_FILE, `${token}\n`, 0o600)
  return { token, name: ADMIN_TOKEN_FILE }
}
