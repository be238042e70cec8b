import { createHash, hash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { buffer } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { createGzip, gzipSync } from 'node:zlib'
import { LRUCache } from 'lru-cache'
import { isMirrorError, MirrorError } from '../../base/errors.ts'
import { getErrnoCodeOrUnknown } from '../../base/files/storage-error.ts'
import { packTar } from '../../base/files/tar.ts'
import { PROJECT_ROOT_URL } from '../../base/runtime/project-root.ts'
import { type BlobReader, type BlobStore, readBlobChunks } from '../store/blob-store.ts'
import { listGlibcFiles, listNodeRuntimeFiles } from './node-runtime.ts'
import { buildMirrorUrlAndCaTarEntries, type InstallerMirrorUrlAndCa, listCliPackageFiles } from './program-package.ts'

const SCRIPT = new URL('dist/install.sh', PROJECT_ROOT_URL)
const TAR_END_BYTES = 1024
/** Without `publicUrl`, clients choose the mirror's name, and each name has its own package. */
const MAX_DIGESTS = 64
/** The first job waits for the compression. The default level takes twice as long, and saves only 7%. */
const GZIP = { level: 2, chunkSize: 256 * 1024 }

const CONTENTS = {
  'terramirror.tgz': listCliPackageFiles,
  'node.tgz': listNodeRuntimeFiles,
  'glibc.tgz': listGlibcFiles,
}
export type InstallerArchiveName = keyof typeof CONTENTS

/** Owned by the `CliInstallerPackager`, which disposes of it. */
export interface InstallerArchive extends BlobReader {
  readonly size: number
}

interface PackedArchive extends InstallerArchive {
  readonly digest: string
}

export interface CliInstallerPackagerParts {
  readonly blobs: Pick<BlobStore, 'create'>
  readonly shutdown: AbortSignal
}

/**
 * The files from which clients install the command. They are packed from the mirror's own files on first use, into
 * temporary blobs that last until it stops.
 * Methods throw MirrorError `PROGRAM_MISSING`, `STORAGE_FULL`, `STORAGE_FAILED` and `SHUTTING_DOWN`.
 */
export class CliInstallerPackager implements AsyncDisposable {
  readonly #parts: CliInstallerPackagerParts
  readonly #packed = new Map<InstallerArchiveName, Promise<PackedArchive | undefined>>()
  readonly #digests = new LRUCache<string, string>({ max: MAX_DIGESTS })

  constructor(parts: CliInstallerPackagerParts) {
    this.#parts = parts
  }

  /** `install.sh`, with the checksum of every archive. */
  async renderScript(mirror: InstallerMirrorUrlAndCa): Promise<string> {
    const [template, program, node, glibc] = await Promise.all([
      readFile(SCRIPT, 'utf8').catch(throwProgramMissing),
      this.#programDigest(mirror),
      this.#pack('node.tgz'),
      this.#pack('glibc.tgz'),
    ])
    const values: Record<string, string | undefined> = {
      MIRROR: mirror.url.href,
      CA: mirror.ca,
      RELEASE: hash('sha256', `${program} ${node?.digest} ${glibc?.digest}`).slice(0, 16),
      PROGRAM_SHA256: program,
      NODE_PLATFORM: node && `Linux-${process.arch}`,
      NODE_SHA256: node?.digest,
      GLIBC_SHA256: glibc?.digest,
    }
    return template.replaceAll(/(?<==')@(\w+)@/g, (_, name: string) => values[name]?.replaceAll("'", "'\\''") ?? '')
  }

  /** Undefined if this system has no such files. */
  async findArchive(
    name: InstallerArchiveName,
    mirror: InstallerMirrorUrlAndCa,
  ): Promise<InstallerArchive | undefined> {
    const packed = await this.#pack(name)
    if (packed === undefined || name !== 'terramirror.tgz') return packed
    // Both gzip and tar can be concatenated, so the program is compressed only once for all names of the mirror.
    const mirrorFiles = await buffer(packTar(buildMirrorUrlAndCaTarEntries(mirror)))
    return prepend(gzipSync(mirrorFiles.subarray(0, -TAR_END_BYTES)), packed)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const packing of this.#packed.values()) {
      const packed = await packing.catch(() => undefined)
      await packed?.[Symbol.asyncDispose]()
    }
  }

  async #programDigest(mirror: InstallerMirrorUrlAndCa): Promise<string> {
    const key = `${mirror.url} ${mirror.ca}`
    const digest = this.#digests.get(key) ?? (await hashArchive(await this.findArchive('terramirror.tgz', mirror)))
    this.#digests.set(key, digest)
    return digest
  }

  #pack(name: InstallerArchiveName): Promise<PackedArchive | undefined> {
    const packing =
      this.#packed.get(name) ??
      this.#write(name).catch((error: unknown) => {
        this.#packed.delete(name)
        this.#parts.shutdown.throwIfAborted()
        return isMirrorError(error) ? Promise.reject(error) : throwProgramMissing(error)
      })
    this.#packed.set(name, packing)
    return packing
  }

  async #write(name: InstallerArchiveName): Promise<PackedArchive | undefined> {
    const files = await CONTENTS[name]()
    if (files.length === 0) return undefined
    // The blob is never committed, so it is not in the cache, and its space is freed however the process ends.
    await using blob = await this.#parts.blobs.create()
    const store = async (chunks: AsyncIterable<Buffer>): Promise<void> => {
      for await (const chunk of chunks) await blob.append(chunk)
    }
    await pipeline(packTar(files), createGzip(GZIP), store, { signal: this.#parts.shutdown })
    return Object.assign(blob.follow(), { size: blob.size, digest: blob.digest() })
  }
}

function prepend(head: Buffer, archive: InstallerArchive): InstallerArchive {
  return {
    size: head.length + archive.size,
    read: async (into, position, length) =>
      position < head.length
        ? head.copy(into, 0, position, position + length)
        : await archive.read(into, position - head.length, length),
    [Symbol.asyncDispose]: async () => undefined,
  }
}

async function hashArchive(archive: InstallerArchive | undefined): Promise<string> {
  const digest = createHash('sha256')
  if (archive !== undefined) for await (const bytes of readBlobChunks(archive)) digest.update(bytes)
  return digest.digest('hex')
}

function throwProgramMissing(cause: unknown): never {
  const message = `this mirror cannot read its own program files (${getErrnoCodeOrUnknown(cause)}); try again, or restart the mirror`
  throw new MirrorError('PROGRAM_MISSING', message, {}, cause)
}
