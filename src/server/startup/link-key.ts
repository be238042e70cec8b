import { randomBytes } from 'node:crypto'
import { MirrorError } from '../../base/errors.ts'
import { AtomicFolder } from '../../base/files/atomic-folder.ts'

const FILE = 'link-key'
const MIN_LENGTH = 32

/**
 * The key in `stateDir/link-key`, so that links survive a restart. If the file is missing, a new key is written.
 * @throws MirrorError `CONFIGURATION` if the file contains no key; `STORAGE_FULL`, `STORAGE_FAILED`
 */
export async function openLinkKey(stateDir: string): Promise<string> {
  const folder = new AtomicFolder(stateDir, { mode: 0o700, content: 'the key of signed links is' })
  const key = (await folder.read(FILE))?.trim() ?? randomBytes(32).toString('base64url')
  if (key.length < MIN_LENGTH) {
    const message = `${folder.file(FILE)} contains no key; delete the file, and the mirror creates a new one`
    throw new MirrorError('CONFIGURATION', message, { key: 'auth.linkKey' })
  }
  await folder.write(FILE, `${key}\n`, 0o600)
  return key
}
