import { chmod, mkdir, rename, stat, utimes } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { openPromise } from 'yauzl'
import { hash1 } from '../../verify/package-h1.ts'
import { findUnixMode, findUnsafety } from '../../verify/package-safety.ts'
import { ArrivingZip } from './arriving-zip.ts'
import type { Manifest } from './provider-store.ts'

/** Names that every file system stores as they are. Other providers are left to the client. */
const PLAIN_NAME = /^(?:\w[\w.+@-]*\/)*[\w.][\w.+@-]*(?<!\.)$/
/** The store notices damage by a changed time. This one survives the archives of CI caches, which drop fractions of a second. */
const MODIFIED = new Date('2000-01-01T00:00:00Z')

/**
 * Downloads a provider into the empty directory `work`, and unpacks it into `work/files` as read-only files.
 * @throws Error if the archive does not have the SHA-256 `digest`, is unsafe, or is not one that is unpacked here
 */
export async function unpackProvider(
  source: AsyncIterable<Buffer>,
  { work, digest, ...limits }: { work: string; digest: string; maxBytes: number; signal: AbortSignal },
): Promise<Manifest> {
  const path = join(work, 'archive.zip')
  await using arriving = await ArrivingZip.create(path, limits)
  if ((await arriving.receive(source)) !== digest) throw new Error('the archive does not match its checksum')
  const unsafety = await findUnsafety(path)
  if (unsafety !== undefined) throw new Error(unsafety)
  const zip = await openPromise(path, { decodeStrings: false })
  const files: Manifest['files'] = []
  const contents = new Map<string, { sha256: string }>()
  const directories: string[] = []
  try {
    for await (const entry of zip.eachEntry()) {
      const name = entry.fileNameRaw.toString('latin1')
      if (!PLAIN_NAME.test(name.replace(/\/$/, ''))) throw new Error(`it has a file named ${JSON.stringify(name)}`)
      if (name.endsWith('/')) {
        directories.push(name)
        continue
      }
      const mode = findUnixMode(entry) ?? 0o666
      if ((mode & 0o400) === 0) throw new Error(`${name} has no read permission`)
      const found = await arriving.extract(entry.relativeOffsetOfLocalHeader, entry.compressedSize)
      const isAsListed =
        found.method === entry.compressionMethod &&
        found.compressedSize === entry.compressedSize &&
        found.size === entry.uncompressedSize &&
        found.crc32 === entry.crc32
      if (!isAsListed) throw new Error(`${name} differs from the table of contents`)
      const target = join(work, 'files', name)
      await mkdir(dirname(target), { recursive: true })
      // On a file system that ignores case, two names can be one file.
      if (await stat(target).catch(() => undefined)) throw new Error(`${name} is in it twice`)
      await rename(found.file, target)
      await chmod(target, 0o444 | (mode & 0o111))
      await utimes(target, MODIFIED, MODIFIED)
      files.push({ name, size: found.size, sha256: found.sha256, mtimeMs: (await stat(target)).mtimeMs })
      contents.set(name, found)
    }
  } finally {
    zip.close()
  }
  const empty = directories.find((directory) => !files.some(({ name }) => name.startsWith(directory)))
  if (empty !== undefined) throw new Error(`it has the empty directory ${empty}`)
  return { h1: hash1([...contents.keys()], contents), hasDirectoryEntries: directories.length > 0, files }
}
