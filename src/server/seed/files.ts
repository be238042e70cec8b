import { createReadStream } from 'node:fs'
import { type FileHandle, open, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { MirrorError } from '../../base/errors.ts'
import { getErrnoCode, getErrnoCodeOrUnknown } from '../../base/files/storage-error.ts'
import { unpackExportArchive } from '../store/disk/export-archive.ts'
import { invalidExportError } from '../store/export-entry.ts'

/** A file with such a name must be importable. Unsupported compression is included, so that it is reported. */
const EXPORT_NAME = /\.(?:tar(?:\.(?:gz|zstd?|xz|bz2|lz4))?|tgz|tzst)$/i
/** What file systems and Kubernetes add to a volume, and files that are still being copied. */
const SKIPPED_NAME = /^\.|^lost\+found$|\.(?:part|partial|filepart|crdownload|tmp)$/i
/** Chunks of 1 MiB cause so many full garbage collections that an import takes almost twice the CPU time. */
const READ_BYTES = 256 * 1024

export interface SeedFile {
  readonly path: string
  readonly size: number
  /** Changes whenever the content does. Undefined if the file system cannot promise that. */
  readonly stamp: string | undefined
  /** Changes with the content as far as the file system shows it. */
  readonly version: string
}

/**
 * Returns the exports' paths in order, and the names of other entries.
 * @throws MirrorError `CONFIGURATION` if there is no export
 */
export async function listSeedFiles(seed: string): Promise<{ paths: string[]; ignored: string[] }> {
  if (!(await stat(seed).catch(failToRead)).isDirectory()) return { paths: [seed], ignored: [] }
  const names = (await readdir(seed).catch(failToRead)).filter((name) => !SKIPPED_NAME.test(name))
  const paths: string[] = []
  const ignored: string[] = []
  for (const name of names.sort(new Intl.Collator('en', { numeric: true }).compare)) {
    const path = join(seed, name)
    if (EXPORT_NAME.test(name) || (await startsAsExport(path).catch(() => false))) paths.push(path)
    else ignored.push(name)
  }
  if (paths.length > 0) return { paths, ignored }
  const found = ignored.length === 0 ? '' : ` (found: ${ignored.slice(0, 5).join(', ')})`
  throw seedImportError(
    `the directory has no export${found}. Check the mount, or put a file from "terramirror export" directly into it`,
  )
}

/** A text for each file that changes with the file or its signatures. It is empty for an empty or missing file. */
export async function stampSeedFiles(
  seed: string,
  signaturesOf: (path: string) => string[],
): Promise<Map<string, string>> {
  const stampOf = (path: string) =>
    stat(path).then(
      (each) => each.isFile() && each.size > 0 && [each.ino, each.size, each.mtimeMs, each.ctimeMs],
      () => false,
    )
  const names = await readdir(seed).catch(() => undefined)
  const stamps = new Map<string, string>()
  for (const path of names?.filter((name) => !SKIPPED_NAME.test(name)).map((name) => join(seed, name)) ?? [seed]) {
    const found = await Promise.all([path, ...signaturesOf(path)].map(stampOf))
    stamps.set(path, found[0] ? found.join() : '')
  }
  return stamps
}

async function startsAsExport(path: string): Promise<boolean> {
  for await (const _ of unpackExportArchive(readSeedFile(await statSeedFile(path)))) break
  return true
}

/** @throws MirrorError `CONFIGURATION` */
export async function statSeedFile(path: string): Promise<SeedFile> {
  const stats = await stat(path, { bigint: true }).catch(failToRead)
  if (!stats.isFile())
    throw seedImportError('it is not a regular file. Replace it with a file from "terramirror export"')
  // Image builders use a fixed mtime. In formats such as SquashFS, they also fix the ctime, at a whole second.
  const stamp = `${stats.ino}:${stats.mtimeNs}:${stats.ctimeNs}`
  const isReliable = stats.ctimeNs % 1_000_000_000n !== 0n
  return { path, size: Number(stats.size), stamp: isReliable ? stamp : undefined, version: `${stamp}:${stats.size}` }
}

/** @throws MirrorError `CONFIGURATION`; the reason of `signal` */
export async function* readSeedFile({ path }: SeedFile, signal?: AbortSignal): AsyncGenerator<Buffer> {
  try {
    yield* createReadStream(path, { highWaterMark: READ_BYTES, signal })
  } catch (error) {
    signal?.throwIfAborted()
    failToRead(error)
  }
}

export interface FileRange {
  readonly start: number
  readonly size: number
}

/** Reads parts of a file through one handle, which the first read opens. On a network volume, an open is slow. */
export class SeedFileReader implements AsyncDisposable {
  readonly #path: string
  readonly #signal: AbortSignal
  #handle: Promise<FileHandle> | undefined

  constructor({ path }: SeedFile, signal: AbortSignal) {
    this.#path = path
    this.#signal = signal
  }

  /** @throws MirrorError `REQUEST_INVALID` if the file ends earlier, `CONFIGURATION`; the reason of the signal */
  async *read({ start, size }: FileRange): AsyncGenerator<Buffer> {
    for (let position = start; position < start + size; ) {
      this.#signal.throwIfAborted()
      this.#handle ??= open(this.#path)
      const chunk = Buffer.allocUnsafe(Math.min(READ_BYTES, start + size - position))
      const { bytesRead } = await this.#handle.then((handle) => handle.read(chunk, { position })).catch(failToRead)
      if (bytesRead === 0) throw invalidExportError('it was truncated while it was read')
      position += bytesRead
      yield chunk.subarray(0, bytesRead)
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await (await this.#handle?.catch(() => undefined))?.close()
  }
}

export function seedImportError(message: string, cause?: unknown): MirrorError {
  return new MirrorError('CONFIGURATION', message, { key: 'seed' }, cause)
}

function failToRead(error: unknown): never {
  if (getErrnoCode(error) === 'ENOENT') throw seedImportError('it does not exist. Check the path and the mount', error)
  throw seedImportError(
    `it cannot be read (${getErrnoCodeOrUnknown(error)}). Check that the mirror's user can read it`,
    error,
  )
}
