import { createHash } from 'node:crypto'
import { constants, createReadStream } from 'node:fs'
import { access, mkdir, mkdtemp, readdir, rm, stat, utimes } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { MirrorError } from '../../base/errors.ts'
import { fallbackIfFileMissing, getErrnoCodeOrUnknown, withStorageErrors } from '../../base/files/storage-error.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import { withTransferProgress } from '../../command-line/transfer-progress.ts'
import type { MirrorConnection } from '../mirror-connection.ts'
import { writeFileConcurrencySafe } from '../shared-file.ts'
import { findClientCacheDirectory, findClientCacheSizeLimit, findHomeDirectory } from '../user-directories.ts'
import type { SignedProgramArchive } from './signed-release.ts'

const ARCHIVE_NAME = /^[\da-f]{64}$/
/** Programs may take this part of the cache. */
const CACHE_FRACTION = 0.1
/** Ten times the largest real archive. A mirror that is not trusted must not fill the disk. */
const MAX_ARCHIVE_BYTES = 1_000_000_000

/** Program archives on this machine, by digest. Disposal evicts the least recently used ones above the limit. */
export class LocalProgramArchiveCache implements AsyncDisposable {
  readonly #directory: string
  /** Undefined for a temporary directory. */
  readonly #maxBytes: number | undefined

  private constructor(directory: string, maxBytes?: number) {
    this.#directory = directory
    this.#maxBytes = maxBytes
  }

  /**
   * Uses a temporary directory if the user has no cache.
   * @throws MirrorError `CONFIGURATION`, `STORAGE_*`
   */
  static async open(): Promise<LocalProgramArchiveCache> {
    const [directory, limit] = [join(findClientCacheDirectory(), 'programs'), findClientCacheSizeLimit()]
    try {
      if (!(await isRootInOthersHome())) {
        await mkdir(directory, { recursive: true, mode: 0o700 })
        await access(directory, constants.W_OK)
        return new LocalProgramArchiveCache(directory, limit * CACHE_FRACTION)
      }
    } catch (error) {
      printNotice(
        `warning: cannot cache programs in ${directory} (${getErrnoCodeOrUnknown(error)}); set TERRAMIRROR_CACHE_DIR`,
      )
    }
    const create = () => mkdtemp(join(tmpdir(), 'terramirror-programs-'))
    return new LocalProgramArchiveCache(await withStorageErrors('write to', 'the temporary directory', create))
  }

  /**
   * A file with the archive's digest. A cached one is hashed again, and replaced if it differs.
   * @throws MirrorError `CHECKSUM_MISMATCH`, `UPSTREAM_*`, `STORAGE_*`; CommandError after Ctrl-C
   */
  async get(archive: SignedProgramArchive, connection: MirrorConnection, { quiet }: { quiet: boolean }) {
    const { program, version, path, digest } = archive
    const file = join(this.#directory, digest)
    if ((await hashFile(file).catch(() => undefined)) === digest) {
      await utimes(file, new Date(), new Date()).catch(() => undefined)
      await connection.reportUse(path)
      return { file, isCached: true }
    }
    const progress = { what: `${program.name} ${version}`, quiet, ifInterrupted: 'nothing was installed' }
    await withTransferProgress(progress, async (watch, signal) => {
      const response = await connection.request(path, { signal })
      if (response.statusCode !== 200) throw await connection.readRejection(response)
      const bytes = verifyDigest(watch(response, Number(response.headers['content-length']) || undefined), archive)
      await withStorageErrors('write to', this.#directory, () => writeFileConcurrencySafe(file, bytes, 0o600))
    })
    return { file, isCached: false }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    let remaining = this.#maxBytes
    if (remaining === undefined) return await rm(this.#directory, { recursive: true, force: true })
    const entries = []
    for (const found of await fallbackIfFileMissing(readdir(this.#directory, { withFileTypes: true }), [])) {
      if (!found.isFile() || !ARCHIVE_NAME.test(found.name)) continue
      const file = join(this.#directory, found.name)
      const { size, mtimeMs } = await fallbackIfFileMissing(stat(file), { size: 0, mtimeMs: 0 })
      entries.push({ file, size, mtimeMs })
    }
    for (const { file, size } of entries.sort((a, b) => b.mtimeMs - a.mtimeMs)) {
      remaining -= size
      // On Windows, another command may have it open.
      if (remaining < 0) await rm(file).catch(() => undefined)
    }
  }
}

/** As with `sudo -E`, or in a Dockerfile before `USER`. A `~/.cache` that root creates would lock out its user. */
async function isRootInOthersHome(): Promise<boolean> {
  if (process.geteuid?.() !== 0 || process.env.TERRAMIRROR_CACHE_DIR) return false
  return (await fallbackIfFileMissing(stat(findHomeDirectory()), { uid: 0 })).uid !== 0
}

async function hashFile(file: string): Promise<string> {
  const hash = createHash('sha256')
  for await (const chunk of createReadStream(file)) hash.update(chunk)
  return hash.digest('hex')
}

/** Passes the bytes on, and throws at their end unless they are the signed ones. */
async function* verifyDigest(bytes: AsyncIterable<Uint8Array>, { filename, digest: expected }: SignedProgramArchive) {
  const hash = createHash('sha256')
  let size = 0
  try {
    for await (const chunk of bytes) {
      size += chunk.length
      if (size > MAX_ARCHIVE_BYTES) break
      hash.update(chunk)
      yield chunk
    }
  } catch (cause) {
    const message = `the download of ${filename} broke off (${getErrnoCodeOrUnknown(cause)}); if the mirror rejected the archive, its log says why`
    throw new MirrorError('UPSTREAM_UNREACHABLE', message, { host: 'the mirror', upstreamUrl: filename }, cause)
  }
  const actual = hash.digest('hex')
  if (actual === expected) return
  const message = `${filename} from the mirror is not the signed file: its SHA-256 is ${actual}, but must be ${expected}; tell the mirror's operator`
  throw new MirrorError('CHECKSUM_MISMATCH', message, { filename, expected, actual })
}
