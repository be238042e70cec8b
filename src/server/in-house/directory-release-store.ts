import { hash, randomUUID } from 'node:crypto'
import { link, mkdir, open, readdir, realpath, rename, rm, stat, statfs } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { MirrorError } from '../../base/errors.ts'
import { fsyncDirectory, writeDurably } from '../../base/files/replace-file.ts'
import { fallbackIfFileMissing, getErrnoCode, withStorageErrors } from '../../base/files/storage-error.ts'
import { isRandomUuid } from '../../base/random-uuid.ts'
import { displayHostname } from '../../terraform/protocol/hostname.ts'
import type { ModuleAddress } from '../../terraform/protocol/module-address.ts'
import type { ProviderAddress } from '../../terraform/protocol/provider-address.ts'
import { parseReleaseFileName } from '../../terraform/protocol/release-files.ts'
import { parseVersion, type Version } from '../../terraform/protocol/versions/version.ts'
import { DurableDirectoryTree } from '../store/disk/durable-directories.ts'
import { InHouseDirectory, type InHouseDirectoryEntry } from './in-house-directory.ts'
import { readInHouseModuleReleases } from './module-files.ts'
import type { InHouseModuleUnpackingParts } from './module-trees.ts'
import { readInHouseProviderReleases } from './provider-files.ts'
import type { InHouseModuleRelease, InHouseProviderRelease, InHouseReleaseStore } from './releases.ts'

/** Allows `TYPE/1.2.0/dist/…`. */
export const MAX_IN_HOUSE_PROVIDER_DIR_DEPTH = 2
const STAGING = '.publishing'
/** Starts the name of a staging directory. Those of older releases lack it. */
const OWNER_PREFIX = /^[0-9a-f]{16}-/
/** Another mirror may be publishing to the same directory, so its leftovers are deleted only at this age. */
const ABANDONED_MS = 3_600_000

/** The staging directories that this process is filling. */
const inUse = new Set<string>()

export interface InHouseDirectoryReleaseStoreParts extends InHouseModuleUnpackingParts {
  readonly directory: InHouseDirectory
  /** True if the origin has `keys`, so that a provider release needs SHA256SUMS and a signature. */
  readonly needsSignature: boolean
  /** `archives.minFree`. Bytes. */
  readonly minFree: number | undefined
  /** Distinguishes this mirror from others that share the directory, even after a restart. */
  readonly dataDir: string
}

/** The releases in an origin's directory: `HOST/NAMESPACE/TYPE/…` and `modules/NAMESPACE/NAME/SYSTEM/VERSION`. */
export class InHouseDirectoryReleaseStore implements InHouseReleaseStore {
  readonly #parts: InHouseDirectoryReleaseStoreParts
  /** The name prefix of this mirror's staging directories. */
  readonly #owner: string

  constructor(parts: InHouseDirectoryReleaseStoreParts) {
    this.#parts = parts
    this.#owner = `${hash('sha256', parts.dataDir).slice(0, 16)}-`
  }

  async providers(address: ProviderAddress): Promise<InHouseProviderRelease[]> {
    const { needsSignature } = this.#parts
    const { directory, entries } = await this.#list((directory) => listInHouseProviderDirEntries(directory, address))
    const files = await directory.files(entries, MAX_IN_HOUSE_PROVIDER_DIR_DEPTH)
    const found = await readInHouseProviderReleases(files, { directory, type: address.type, needsSignature })
    const releases = new Map(found.map((release) => [release.version, release]))
    for (const [path, denied] of directory.denied) {
      const version = parseVersionFromPath(path)
      if (version === undefined || releases.get(version)?.packages.length) continue
      const top = entries.find((entry) => `${path}/`.startsWith(`${entry.path}/`))
      const publishedAt = Math.floor(top?.stats.mtimeMs ?? Date.now())
      const nothing = { protocols: [], packages: [], sums: undefined, signature: undefined }
      releases.set(version, { ...nothing, version, publishedAt, denied })
    }
    return [...releases.values()]
  }

  async modules(address: ModuleAddress): Promise<InHouseModuleRelease[]> {
    const { directory, entries } = await this.#list((directory) => directory.listAt(inHouseModulePathSegments(address)))
    return await readInHouseModuleReleases(entries, directory, this.#parts)
  }

  addProvider(
    address: ProviderAddress,
    { version }: InHouseProviderRelease,
    files: readonly string[],
  ): Promise<boolean> {
    const { hostname, namespace, type } = address
    // Renaming a directory fails if the target has files.
    return this.#add(files, [hostname, namespace, type, version], rename)
  }

  addModule(address: ModuleAddress, version: Version, archive: string): Promise<boolean> {
    return this.#add(
      [archive],
      [...inHouseModulePathSegments(address), `${version}.tar.gz`],
      async (staged, target) => {
        const file = join(staged, basename(archive))
        // Unlike a rename, a link never replaces a file. Some network file systems have no links.
        await link(file, target).catch((error: unknown) =>
          getErrnoCode(error) === 'EEXIST' ? Promise.reject(error) : rename(file, target),
        )
      },
    )
  }

  /**
   * Deletes the partial copies that a killed mirror left.
   * @throws MirrorError `STORAGE_FAILED`; system errors
   */
  async deleteAbandoned(): Promise<void> {
    const staging = join(this.#parts.directory.root, STAGING)
    await this.#assertInside([STAGING])
    for (const name of await fallbackIfFileMissing(readdir(staging), [])) {
      if (!isRandomUuid(name.replace(OWNER_PREFIX, ''))) continue
      const path = join(staging, name)
      const stats = await fallbackIfFileMissing(stat(path), undefined)
      if (stats === undefined || inUse.has(path)) continue
      if (!name.startsWith(this.#owner) && Date.now() - stats.mtimeMs <= ABANDONED_MS) continue
      // Two containers can have the same `dataDir`. If the other container is still copying, it must fail rather than
      // publish an incomplete release.
      const trash = join(staging, this.#owner + randomUUID())
      await fallbackIfFileMissing(rename(path, trash), undefined)
      await rm(trash, { recursive: true, force: true })
    }
  }

  /** Lists an address's entries. An unreadable directory throws, so that it does not appear to have no versions. */
  async #list(
    list: (directory: InHouseDirectory) => Promise<InHouseDirectoryEntry[]>,
  ): Promise<{ directory: InHouseDirectory; entries: InHouseDirectoryEntry[] }> {
    const { root, report } = this.#parts.directory
    const directory = new InHouseDirectory(root, report)
    const entries = await list(directory)
    const [denied] = directory.denied.values()
    if (denied !== undefined && entries.length === 0) throw denied
    return { directory, entries }
  }

  /** Copies the files to a hidden directory on the same file system. `moveIntoPlace` then publishes them atomically. */
  #add(
    files: readonly string[],
    names: readonly string[],
    moveIntoPlace: (staged: string, target: string) => Promise<void>,
  ): Promise<boolean> {
    const { root } = this.#parts.directory
    const staged = join(root, STAGING, this.#owner + randomUUID())
    const target = join(root, ...names)
    return withStorageErrors('publish to', root, async () => {
      await this.deleteAbandoned()
      await this.#assertInside(names.slice(0, -1))
      await this.#assertRoomFor(files)
      inUse.add(staged)
      try {
        await mkdir(staged, { recursive: true })
        for (const file of files) {
          await using source = await open(file)
          const partial = join(staged, randomUUID())
          await writeDurably(join(staged, basename(file)), source.createReadStream(), { partial })
        }
        await new DurableDirectoryTree(root, { directory: 0o777, file: 0o666 }).ensure(dirname(target))
        await moveIntoPlace(staged, target)
        await fsyncDirectory(dirname(target))
        return true
      } catch (error) {
        if (getErrnoCode(error) === 'EEXIST' || getErrnoCode(error) === 'ENOTEMPTY') return false
        throw error
      } finally {
        inUse.delete(staged)
        await rm(staged, { recursive: true, force: true })
      }
    })
  }

  /** Otherwise a link would make the mirror write and delete files elsewhere. */
  async #assertInside(names: readonly string[]): Promise<void> {
    const { directory } = this.#parts
    let path = directory.root
    for (const name of names) {
      path = join(path, name)
      const target = await fallbackIfFileMissing(realpath(path), undefined)
      if (target === undefined || (await directory.contains(target))) continue
      const message = `${path} is a link to something outside the origin's directory; replace it with a directory`
      throw new MirrorError('STORAGE_FAILED', message, { operation: 'publish to' })
    }
  }

  /** A cache on the same disk grows until only `minFree` is left, so publishing may use half of that. */
  async #assertRoomFor(files: readonly string[]): Promise<void> {
    const { directory, minFree } = this.#parts
    if (minFree === undefined) return
    const { bavail, bsize } = await statfs(directory.root)
    let free = bavail * bsize
    for (const file of files) free -= (await stat(file)).size
    if (free >= minFree / 2) return
    const message = `publishing would leave less than half of archives.minFree on the disk of ${directory.root}; free up space`
    throw new MirrorError('STORAGE_FULL', message, { operation: 'publish to' })
  }
}

/** The top-level entries in a provider's directories. */
export async function listInHouseProviderDirEntries(
  directory: InHouseDirectory,
  address: ProviderAddress,
): Promise<InHouseDirectoryEntry[]> {
  const { hostname, namespace, type } = address
  const hosts = [...new Set([hostname, displayHostname(hostname)])]
  return (await Promise.all(hosts.map((host) => directory.listAt([host, namespace, type])))).flat()
}

/** The path of a module's directory. */
export function inHouseModulePathSegments({ namespace, name, targetSystem }: ModuleAddress): string[] {
  return ['modules', namespace.toLowerCase(), name.toLowerCase(), targetSystem]
}

/** The version that a path in `HOST/NAMESPACE/TYPE/` is named after. */
function parseVersionFromPath(path: string): Version | undefined {
  return (
    parseReleaseFileName(basename(path))?.release?.version ?? parseVersion(path.split('/')[3]?.replace(/^v/i, '') ?? '')
  )
}
