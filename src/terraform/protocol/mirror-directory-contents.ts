import { isJsonObject, parseJsonObject } from '../../base/json.ts'
import { listFirst } from '../../base/list-first.ts'
import { type MirrorDirectoryArchive, parseMirrorDirectoryPath, parseUnpackedProviderPath } from './mirror-directory.ts'
import { formatPlatform } from './platform.ts'
import { formatProviderAddress } from './provider-address.ts'

const METADATA_FILE = /^(?:[a-z0-9_][a-z0-9._:-]*\/){3}[0-9a-zA-Z][0-9a-zA-Z.+-]*\.json$/
const MAX_NAMED = 3
const INDEX_FILE = '/index.json'

/** True for the relative path of a provider's `index.json` or `VERSION.json`. */
export function isMirrorDirectoryMetadataPath(path: string): boolean {
  return METADATA_FILE.test(path)
}

/**
 * Compares the packages that clients find in a `providers mirror` directory with those that an import reads. Paths are
 * relative, with slashes, and can be added in any order.
 */
export class MirrorDirectoryContents {
  readonly #unreadable: string[] = []
  readonly #found = new Set<string>()
  readonly #packed = new Set<string>()
  /** `ADDRESS/VERSION` for each version in an `index.json`. */
  readonly #indexed = new Set<string>()
  /** The platforms in each `VERSION.json`, by `ADDRESS/VERSION`. */
  readonly #platforms = new Map<string, string[]>()

  /** Returns the package if the entry is an archive that an import reads. */
  addEntry(path: string, { isFile }: { isFile: boolean }): MirrorDirectoryArchive | undefined {
    const exact = parseMirrorDirectoryPath(path)
    // Clients also install from links, and ignore the case of names.
    const unpacked = isFile ? undefined : parseUnpackedProviderPath(path)
    const id = exact ?? unpacked ?? parseMirrorDirectoryPath(path.toLowerCase())
    if (id !== undefined) this.#found.add(formatLine(id))
    if (exact === undefined || !isFile) return undefined
    this.#packed.add(formatLine(exact))
    return exact
  }

  /** `path` must satisfy `isMirrorDirectoryMetadataPath`. */
  addMetadata(path: string, text: string): void {
    const metadata = parseJsonObject(text)
    if (metadata === undefined) {
      this.#unreadable.push(path)
    } else if (path.endsWith(INDEX_FILE)) {
      const address = path.slice(0, -INDEX_FILE.length)
      for (const version of listKeys(metadata.versions)) this.#indexed.add(`${address}/${version}`)
    } else {
      this.#platforms.set(path.replace(/\.json$/, ''), listKeys(metadata.archives))
    }
  }

  /** Undefined if all metadata files are JSON objects. */
  describeUnreadable(): string | undefined {
    if (this.#unreadable.length === 0) return undefined
    return `cannot read ${listFirst(this.#unreadable, MAX_NAMED)} as JSON, so a missing zip may go unnoticed; run "providers mirror" again`
  }

  /** Each version that has a package or is in an `index.json`, as `ADDRESS VERSION`, sorted. */
  listVersions(): string[] {
    const lines = [...this.#packed, ...this.listSkipped()]
    return [...new Set(lines.map((line) => line.split(' ', 2).join(' ')))].sort()
  }

  /**
   * The packages that clients find but an import does not read, as sorted lines for `warm --from-file`. A version's
   * file counts only if `index.json` lists it, because `providers mirror` leaves those of deleted versions behind.
   */
  listSkipped(): string[] {
    const listed = [...this.#indexed]
      .flatMap((release) => this.#platforms.get(release)?.map((platform) => `${release}/${platform}`) ?? [])
      .flatMap((path) => parseUnpackedProviderPath(path) ?? [])
    const offered = new Set([...this.#found, ...listed.map(formatLine)])
    const releases = new Set([...offered].map((line) => line.slice(0, line.lastIndexOf(' '))))
    // Without its `VERSION.json` and any package, the platforms of a version are unknown.
    const withoutFiles = [...this.#indexed]
      .filter((release) => !this.#platforms.has(release))
      .flatMap((release) => parseUnpackedProviderPath(`${release}/linux_amd64`) ?? [])
      .map(({ address, version }) => `${formatProviderAddress(address)} ${version}`)
      .filter((release) => !releases.has(release))
    return [...[...offered].filter((line) => !this.#packed.has(line)), ...withoutFiles].sort()
  }
}

function listKeys(value: unknown): string[] {
  return isJsonObject(value) ? Object.keys(value) : []
}

function formatLine({ address, version, platform }: MirrorDirectoryArchive): string {
  return `${formatProviderAddress(address)} ${version} ${formatPlatform(platform)}`
}
