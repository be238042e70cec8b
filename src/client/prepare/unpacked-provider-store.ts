import { createHash, randomUUID } from 'node:crypto'
import { constants, createReadStream, existsSync, type Stats } from 'node:fs'
import {
  chmod,
  chown,
  copyFile,
  link,
  lstat,
  mkdir,
  readdir,
  readFile,
  rename,
  rm,
  rmdir,
  stat,
  utimes,
  writeFile,
} from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { fallbackIfFileMissing } from '../../base/files/storage-error.ts'
import { parseJsonObject } from '../../base/json.ts'
import { isRandomUuid } from '../../base/random-uuid.ts'
import { lockDirectory } from '../directory-lock.ts'

/** Names that every file system stores as they are. Other providers are left to the client. */
export const PORTABLE_FILE_NAME_PATTERN = /^(?:\w[\w.+@-]*\/)*[\w.][\w.+@-]*(?<!\.)$/

const DIGEST_NAME = /^[\da-f]{64}$/
const ROOT_LOCK_NAME = /^root-[\da-f]{64}$/
const REMOVED_NAME = /^removed-(.+)$/

/** Earlier releases made all files read-only. */
const FORMER_MODES = new Map([
  [0o444, 0o644],
  [0o555, 0o755],
])

const storedFileSchema = z.object({
  name: z.string().regex(PORTABLE_FILE_NAME_PATTERN),
  size: z.number(),
  mode: z.int().min(0).max(0o777),
})
const storedManifestSchema = z.object({
  h1: z.string(),
  /** Clients compute another `h1:` from such a zip than from its unpacked files. */
  hasDirectoryEntries: z.boolean(),
  /** Entries of earlier releases have no modes. */
  files: z.array(storedFileSchema.partial({ mode: true })),
})

/** What an entry claims to contain. Anyone who can change the cache can change this too, so it proves nothing. */
export interface UnpackedProviderManifest extends z.infer<typeof storedManifestSchema> {
  readonly files: z.infer<typeof storedFileSchema>[]
}

interface Source {
  readonly isTrusted: (h1: string) => Promise<boolean>
  readonly unpack: (work: string) => Promise<UnpackedProviderManifest>
  readonly signal: AbortSignal
}

/**
 * The unpacked providers of one user, by the SHA-256 of their archives. It is safe for concurrent processes. An
 * entry appears and disappears by one rename, so a killed process leaves at most a work directory for `trim`.
 * All methods throw plain system errors.
 *
 *     providers/DIGEST/files/         what the archive contains, with its modes
 *     providers/DIGEST/manifest.json  its modification time is the last use
 *     work/DIGEST/                    a download, with its lock
 *     work/root-HASH/                 the lock of a root module
 *     work/removed-UUID               an entry that is being deleted, or a file that is being replaced
 */
export class UnpackedProviderStore {
  readonly #cache: string

  constructor(cacheDirectory: string) {
    this.#cache = cacheDirectory
  }

  /**
   * Undefined if the provider is missing, or if a file's size has changed. Repairs a mode or owner that was changed
   * through a hard link. The content is not read, because the client checks it against the lock file.
   */
  async find(digest: string): Promise<UnpackedProviderManifest | undefined> {
    const stored = await this.#readManifest(digest)
    if (stored === undefined) return undefined
    const files: UnpackedProviderManifest['files'] = []
    for (const { name, size, mode: recorded } of stored.files) {
      const found = await fallbackIfFileMissing(lstat(this.getFilePath(digest, name)), undefined)
      const mode = recorded ?? FORMER_MODES.get((found?.mode ?? 0) & 0o777)
      if (!found?.isFile() || found.size !== size || mode === undefined) return undefined
      if (!hasMode(found, mode)) await this.#replace(this.getFilePath(digest, name), mode)
      files.push({ name, size, mode })
    }
    const manifest = { ...stored, files }
    if (stored.files.some(({ mode }) => mode === undefined))
      await this.#replace(join(this.#entry(digest), 'manifest.json'), 0o644, JSON.stringify(manifest))
    return manifest
  }

  /** Puts a new file in place, by default a copy. The root modules that link to the old file keep it as it is. */
  async #replace(file: string, mode: number, text?: string): Promise<void> {
    const written = join(this.#cache, 'work', `removed-${randomUUID()}`)
    await mkdir(dirname(written), { recursive: true })
    await (text === undefined ? copyFile(file, written, constants.COPYFILE_FICLONE) : writeFile(written, text))
    await chmod(written, mode)
    await rename(written, file)
  }

  getFilePath(digest: string, name: string): string {
    return join(this.#entry(digest), 'files', name)
  }

  /**
   * Finds a provider whose `h1:` hash `isTrusted`, or calls `unpack` to write it to `files` in an empty directory. Only
   * one process at a time unpacks a provider.
   * @throws any error of `unpack`. Nothing is stored then.
   */
  async getOrUnpack(digest: string, { isTrusted, unpack, signal }: Source): Promise<UnpackedProviderManifest> {
    const known = await this.find(digest)
    if (known !== undefined && (await isTrusted(known.h1))) return known
    await using _lock = await lockDirectory(join(this.#cache, 'work', digest), signal)
    const stored = await this.find(digest)
    if (stored !== undefined && (await isTrusted(stored.h1))) return stored
    const work = join(this.#cache, 'work', digest, 'unpacking')
    try {
      await rm(work, { recursive: true, force: true })
      await mkdir(work)
      const manifest = await unpack(work)
      // Root modules keep sharing the entry.
      if (isDeepStrictEqual(manifest, stored)) return manifest
      await mkdir(join(work, 'entry'))
      await rename(join(work, 'files'), join(work, 'entry', 'files'))
      await writeFile(join(work, 'entry', 'manifest.json'), JSON.stringify(manifest))
      await this.remove(digest)
      await mkdir(dirname(this.#entry(digest)), { recursive: true })
      await rename(join(work, 'entry'), this.#entry(digest))
      return manifest
    } finally {
      await rm(work, { recursive: true, force: true })
    }
  }

  /** Waits until no other process has the lock of this root module, and takes it. The caller disposes of the result. */
  async lockRootModule(directory: string, signal: AbortSignal): Promise<AsyncDisposable> {
    const work = join(this.#cache, 'work', `root-${createHash('sha256').update(directory).digest('hex')}`)
    return await lockDirectory(work, signal)
  }

  /**
   * Puts the files into `target` so that they outlive the entry: as clones, else as hard links if `mayLink`, else as
   * copies. They get the current time, as if the client had just unpacked them.
   */
  async copyTo(
    digest: string,
    { files }: UnpackedProviderManifest,
    target: string,
    { mayLink }: { mayLink: boolean },
  ): Promise<void> {
    const now = new Date()
    for (const { name } of files) {
      const [from, to] = [this.getFilePath(digest, name), join(target, name)]
      await mkdir(dirname(to), { recursive: true })
      // The new directory has the owner and group that a new file would get. Links and copies keep the original's.
      const [file, { uid, gid }] = await Promise.all([stat(from), stat(dirname(to))])
      const isSameOwner = file.uid === uid && file.gid === gid
      await copyFile(from, to, constants.COPYFILE_FICLONE_FORCE)
        .catch((error: unknown) => (mayLink && isSameOwner ? link(from, to) : Promise.reject(error)))
        .catch(() => copyFile(from, to))
      if (!isSameOwner) await chown(to, uid, gid).catch(() => undefined)
      await utimes(to, now, now)
    }
    await utimes(join(this.#entry(digest), 'manifest.json'), now, now).catch(() => undefined)
  }

  /** Hashes every file, and removes the entry if its `h1:` hash does not match. Resolves to true if it was removed. */
  async removeIfDamaged(digest: string, { files, h1 }: UnpackedProviderManifest): Promise<boolean> {
    const contents = new Map<string, { sha256: string }>()
    for (const { name } of files) {
      const found = createHash('sha256')
      const source = createReadStream(this.getFilePath(digest, name), { highWaterMark: 1024 * 1024 })
      await fallbackIfFileMissing(pipeline(source, found, { end: false }), undefined)
      contents.set(name, { sha256: found.digest('hex') })
    }
    const { computeH1Hash } = await import('../../terraform/verify/package-h1.ts')
    if (computeH1Hash([...contents.keys()], contents) === h1) return false
    await this.remove(digest)
    return true
  }

  async remove(digest: string): Promise<void> {
    const removed = join(this.#cache, 'work', `removed-${randomUUID()}`)
    await mkdir(dirname(removed), { recursive: true })
    await fallbackIfFileMissing(rename(this.#entry(digest), removed), undefined)
    await rm(removed, { recursive: true, force: true })
  }

  /** Removes abandoned downloads, then the least recently used providers until the whole cache fits `limit` bytes. */
  async trim(limit: number): Promise<void> {
    await this.#removeAbandoned()
    const entries = []
    for (const digest of await listDirectories(join(this.#cache, 'providers'), DIGEST_NAME)) {
      const manifest = await this.#readManifest(digest)
      // Other programs name directories by digests too.
      if (manifest === undefined && !existsSync(join(this.#entry(digest), 'files'))) continue
      const files = manifest?.files ?? []
      const used = await fallbackIfFileMissing(stat(join(this.#entry(digest), 'manifest.json')), { mtimeMs: 0 })
      entries.push({ digest, usedAt: used.mtimeMs, bytes: files.reduce((sum, { size }) => sum + size, 0) })
    }
    let remaining =
      limit -
      (await measureDirectorySize(join(this.#cache, 'mirror', 'blobs'))) -
      (await measureDirectorySize(join(this.#cache, 'mirror', 'git'))) -
      (await measureDirectorySize(join(this.#cache, 'programs')))
    for (const { digest, bytes } of entries.sort((a, b) => b.usedAt - a.usedAt)) {
      remaining -= bytes
      if (remaining < 0 || bytes === 0) await this.remove(digest)
    }
  }

  async #removeAbandoned(): Promise<void> {
    const work = join(this.#cache, 'work')
    for (const name of await fallbackIfFileMissing(readdir(work), [])) {
      const [, id = ''] = REMOVED_NAME.exec(name) ?? []
      if (isRandomUuid(id)) await rm(join(work, name), { recursive: true, force: true })
      else if (ROOT_LOCK_NAME.test(name)) await rmdir(join(work, name)).catch(() => undefined)
    }
    for (const digest of await listDirectories(work, DIGEST_NAME)) {
      const download = join(work, digest, 'unpacking')
      if (!existsSync(download)) continue
      await using lock = await lockDirectory(dirname(download), AbortSignal.abort()).catch(() => undefined)
      if (lock !== undefined) await rm(download, { recursive: true, force: true })
    }
  }

  async #readManifest(digest: string): Promise<z.infer<typeof storedManifestSchema> | undefined> {
    const text = await fallbackIfFileMissing(readFile(join(this.#entry(digest), 'manifest.json')), '')
    return storedManifestSchema.safeParse(parseJsonObject(text)).data
  }

  #entry(digest: string): string {
    return join(this.#cache, 'providers', digest)
  }
}

/** The names of the matching subdirectories, without symbolic links. */
async function listDirectories(parent: string, pattern: RegExp): Promise<string[]> {
  const entries = await fallbackIfFileMissing(readdir(parent, { withFileTypes: true }), [])
  return entries.filter((entry) => entry.isDirectory() && pattern.test(entry.name)).map(({ name }) => name)
}

/** Whether a file is this user's and has that mode. Windows has neither. */
function hasMode(file: Stats, mode: number): boolean {
  return process.platform === 'win32' || ((file.mode & 0o7777) === mode && file.uid === process.geteuid?.())
}

/** The bytes of all files below a directory. */
export async function measureDirectorySize(directory: string): Promise<number> {
  const entries = await fallbackIfFileMissing(readdir(directory, { recursive: true, withFileTypes: true }), [])
  const files = entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name))
  const sizes = await Promise.all(files.map((file) => fallbackIfFileMissing(stat(file), { size: 0 })))
  return sizes.reduce((sum, { size }) => sum + size, 0)
}
