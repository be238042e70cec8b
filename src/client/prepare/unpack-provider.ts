import { chmod, mkdir, rename, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { ZipReader } from '../../base/files/zip.ts'
import { computeH1Hash } from '../../terraform/verify/package-h1.ts'
import { findZipSafetyProblem, getZipEntryUnixMode } from '../../terraform/verify/package-safety.ts'
import { StreamingZipExtractor } from './streaming-zip-extractor.ts'
import { PORTABLE_FILE_NAME_PATTERN, type UnpackedProviderManifest } from './unpacked-provider-store.ts'

/**
 * Downloads a provider into the empty directory `work`, and unpacks it into `work/files` with the file modes that a
 * client would set.
 * @throws Error if the archive does not have the SHA-256 `digest`, is unsafe, or is not supported here
 */
export async function unpackProvider(
  source: AsyncIterable<Buffer>,
  { work, digest, ...limits }: { work: string; digest: string; maxBytes: number; signal: AbortSignal },
): Promise<UnpackedProviderManifest> {
  const path = join(work, 'archive.zip')
  await using extractor = await StreamingZipExtractor.create(path, limits)
  if ((await extractor.receive(source)) !== digest) throw new Error('the archive does not match its checksum')
  const problem = await findZipSafetyProblem(path)
  if (problem !== undefined) throw new Error(problem)
  await using zip = await ZipReader.open(path)
  const files: UnpackedProviderManifest['files'] = []
  const contents = new Map<string, { sha256: string }>()
  const directories: string[] = []
  for await (const entry of zip.entries()) {
    const name = entry.fileNameRaw.toString('latin1')
    if (!PORTABLE_FILE_NAME_PATTERN.test(name.replace(/\/$/, '')))
      throw new Error(`it has a file named ${JSON.stringify(name)}`)
    if (name.endsWith('/')) {
      directories.push(name)
      continue
    }
    // Without a Unix mode, only the read-only attribute of MS-DOS counts.
    const mode = getZipEntryUnixMode(entry) ?? (entry.externalFileAttributes & 1 ? 0o444 : 0o666)
    if ((mode & 0o7000) !== 0) throw new Error(`${name} has a setuid, setgid or sticky bit`)
    if ((mode & 0o400) === 0) throw new Error(`${name} has no read permission`)
    const found = await extractor.extract(entry.relativeOffsetOfLocalHeader, entry.compressedSize)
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
    await chmod(target, mode & 0o777)
    files.push({ name, size: found.size, mode: mode & 0o777 })
    contents.set(name, found)
  }
  const empty = directories.find((directory) => !files.some(({ name }) => name.startsWith(directory)))
  if (empty !== undefined) throw new Error(`it has the empty directory ${empty}`)
  return { h1: computeH1Hash([...contents.keys()], contents), hasDirectoryEntries: directories.length > 0, files }
}
