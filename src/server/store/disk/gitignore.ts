import { lstat } from 'node:fs/promises'
import { join } from 'node:path'
import { fallbackIfFileMissing } from '../../../base/files/storage-error.ts'
import type { Log } from '../../../base/log.ts'
import { writeFileDurably } from './atomic-write.ts'
import type { DurableDirectoryTree } from './durable-directories.ts'

/** Certificates go with their keys, because a clone with only `ca.pem` would not start. */
const TLS_FILES = ['ca-key.pem', 'ca.pem', 'ca-bundle.pem', 'server-key.pem', 'server.pem']
const SECRET_FILES = [
  'admin-token',
  'link-key',
  'signing-key.asc',
  ...['tls', 'transparent/tls'].flatMap((directory) => TLS_FILES.map((name) => `${directory}/${name}`)),
]

const LINES = [
  '# Keeps the keys and tokens of Terramirror out of git. The mirror never changes this file.',
  // The star also covers the temporary file that a crash can leave.
  ...SECRET_FILES.map((file) => `/${file}*`),
  '/tmp/',
]

/**
 * Writes a `.gitignore` into the state directory, unless it has one. The file leaves out the records, because people
 * may commit their pin sets. Never rejects.
 */
export async function hideSecretsFromGit(directories: DurableDirectoryTree, log: Log): Promise<void> {
  const file = join(directories.root, '.gitignore')
  try {
    const existing = await fallbackIfFileMissing(lstat(file), undefined)
    if (existing === undefined) await writeFileDurably(directories, file, `${LINES.join('\n')}\n`)
  } catch (error) {
    log.warn(
      { err: error },
      `could not write ${file}; if this is in a git repository, do not commit its keys and tokens`,
    )
  }
}
