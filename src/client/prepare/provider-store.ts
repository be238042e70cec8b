import { createHash, randomUUID } from 'node:crypto'
import { constants, createReadStream } from 'node:fs'
import {
  chmod,
  copyFile,
  link,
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
import { z } from 'zod'
import { unlessMissing } from '../../store/disk/storage-error.ts'
import { lockDirectory } from '../directory-lock.ts'
import { parseJsonObject } from '../http-request.ts'

const Manifest = z.object({
  h1: z.string(),
  /** Clients compute another `h1:` from such a zip than from its unpacked files. */
  hasDirectoryEntries: z.boolean(),
  files: z.array(z.object({ name: z.string(), size: z.number(), sha256: z.string(), mtimeMs: z.number() })),
})
export type Manifest = z.infer<typeof Manifest>

/**
 * The unpacked providers of one user, by the SHA-256 of their archives. Any number of processes can use it at once. An
 * entry appears and disappears by one rename, so a killed process leaves at most a work directory, which `trim` removes.
 * All methods throw plain system errors.
 *
 *     providers/DIGEST/files/         read-only files
 *     providers/DIGEST/manifest.json  its modification time is the last use
 *     work/DIGEST/                    a download, with its lock
 *     work/root-HASH/                 the lock of a root module
 */
export class ProviderStore {
  readonly #cache: string

  constructor(cacheDirectory: string) {
    this.#cache = cacheDirectory
  }

  /** Undefined if the provider is not there, or if the size or time of a file has changed. */
  async find(digest: string): Promise<Manifest | undefined> {
    const manifest = await this.#readManifest(digest)
    for (const { name, size, mtimeMs } of manifest?.files ?? []) {
      const found = await unlessMissing(stat(this.pathOf(digest, name)), undefined)
      if (found?.size !== size || found.mtimeMs !== mtimeMs) return undefined
    }
    return manifest
  }

  pathOf(digest: string, name: string): string {
    return join(this.#entry(digest), 'files', name)
  }

  /**
   * Finds a provider, or has `unpack` write it to `files` in an empty directory. Of all processes that want it, one does that.
   * @throws what `unpack` throws; nothing is stored then
   */
  async obtain(digest: string, signal: AbortSignal, unpack: (work: string) => Promise<Manifest>): Promise<Manifest> {
    const known = await this.find(digest)
    if (known !== undefined) return known
    await using _lock = await lockDirectory(join(this.#cache, 'work', digest), signal)
    const justUnpacked = await this.find(digest)
    if (justUnpacked !== undefined) return justUnpacked
    const work = join(this.#cache, 'work', digest, 'unpacking')
    try {
      await rm(work, { recursive: true, force: true })
      await mkdir(work)
      const manifest = await unpack(work)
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

  /** Gives `target` its own names for the files, so that they outlive the entry: clones, else hard links, else copies. */
  async copyTo(digest: string, { files }: Manifest, target: string): Promise<void> {
    for (const { name } of files) {
      const [from, to] = [this.pathOf(digest, name), join(target, name)]
      const copy = async (mode?: number): Promise<void> => {
        await copyFile(from, to, mode)
        await chmod(to, (await stat(to)).mode | 0o200)
      }
      await mkdir(dirname(to), { recursive: true })
      await copy(constants.COPYFILE_FICLONE_FORCE)
        .catch(() => link(from, to))
        .catch(() => copy())
    }
    await utimes(join(this.#entry(digest), 'manifest.json'), new Date(), new Date()).catch(() => undefined)
  }

  /** Hashes every file, and removes the entry if one is damaged. Resolves to true in that case. */
  async removeIfDamaged(digest: string, { files }: Manifest): Promise<boolean> {
    for (const { name, sha256 } of files) {
      const found = createHash('sha256')
      const read = async (): Promise<void> => {
        for await (const chunk of createReadStream(this.pathOf(digest, name), { highWaterMark: 1024 * 1024 }))
          found.update(chunk)
      }
      if (
        !(await unlessMissing(
          read().then(() => true),
          false,
        ))
      )
        return false
      if (found.digest('hex') === sha256) continue
      await this.remove(digest)
      return true
    }
    return false
  }

  async remove(digest: string): Promise<void> {
    const removed = join(this.#cache, 'work', `removed-${randomUUID()}`)
    await mkdir(dirname(removed), { recursive: true })
    await unlessMissing(rename(this.#entry(digest), removed), undefined)
    await rm(removed, { recursive: true, force: true })
  }

  /** Removes abandoned downloads, and then the least recently used providers until the whole cache has at most `limit` bytes. */
  async trim(limit: number): Promise<void> {
    await this.#removeAbandoned()
    const entries = []
    for (const digest of await unlessMissing(readdir(join(this.#cache, 'providers')), [])) {
      const { files = [] } = (await this.#readManifest(digest)) ?? {}
      const used = await unlessMissing(stat(join(this.#entry(digest), 'manifest.json')), { mtimeMs: 0 })
      entries.push({ digest, usedAt: used.mtimeMs, bytes: files.reduce((sum, { size }) => sum + size, 0) })
    }
    let remaining =
      limit -
      (await measure(join(this.#cache, 'mirror', 'blobs'))) -
      (await measure(join(this.#cache, 'mirror', 'git')))
    for (const { digest, bytes } of entries.sort((a, b) => b.usedAt - a.usedAt)) {
      remaining -= bytes
      if (remaining < 0 || bytes === 0) await this.remove(digest)
    }
  }

  async #removeAbandoned(): Promise<void> {
    for (const name of await unlessMissing(readdir(join(this.#cache, 'work')), [])) {
      const work = join(this.#cache, 'work', name)
      if (name.startsWith('removed-')) await rm(work, { recursive: true, force: true })
      else if (name.startsWith('root-')) await rmdir(work).catch(() => undefined)
      else if (await unlessMissing(stat(join(work, 'unpacking')), undefined)) {
        await using lock = await lockDirectory(work, AbortSignal.abort()).catch(() => undefined)
        if (lock !== undefined) await rm(join(work, 'unpacking'), { recursive: true, force: true })
      }
    }
  }

  async #readManifest(digest: string): Promise<Manifest | undefined> {
    const text = await unlessMissing(readFile(join(this.#entry(digest), 'manifest.json')), '')
    return Manifest.safeParse(parseJsonObject(text)).data
  }

  #entry(digest: string): string {
    return join(this.#cache, 'providers', digest)
  }
}

/** The bytes of all files below a directory. */
export async function measure(directory: string): Promise<number> {
  const entries = await unlessMissing(readdir(directory, { recursive: true, withFileTypes: true }), [])
  const files = entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name))
  const sizes = await Promise.all(files.map((file) => unlessMissing(stat(file), { size: 0 })))
  return sizes.reduce((sum, { size }) => sum + size, 0)
}
