import { lstat, readFile } from 'node:fs/promises'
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

const TEXT = [
  '# Keeps the keys and tokens of Terramirror out of git. The mirror never changes this file.',
  // A crash can leave the temporary file of any of them.
  ...SECRET_FILES.flatMap((file) => [`/${file}`, `/${file}.*.tmp`]),
  '/tmp/',
  '',
].join('\n')

/**
 * Writes a `.gitignore` into the state directory, or warns if an existing one lacks a secret. Ours leaves out the
 * records, because people may commit their pin sets. Never rejects.
 */
export async function hideSecretsFromGit(directories: DurableDirectoryTree, log: Log): Promise<void> {
  const file = join(directories.root, '.gitignore')
  try {
    const exists = (await fallbackIfFileMissing(lstat(file), undefined)) !== undefined
    if (!exists) return await writeFileDurably(directories, file, TEXT)
    const files = await listUnignoredSecrets(await readFile(file, 'utf8'))
    if (files.length > 0)
      log.warn({ files }, `${file} does not name all keys and tokens; add them to keep them out of git`)
  } catch (error) {
    log.warn({ err: error }, `could not write or read ${file}; do not commit the keys and tokens beside it`)
  }
}

async function listUnignoredSecrets(gitignore: string): Promise<string[]> {
  if (gitignore === TEXT) return []
  const { default: ignore } = await import('ignore')
  return ignore({ ignorecase: false }).add(gitignore).filter(SECRET_FILES)
}
