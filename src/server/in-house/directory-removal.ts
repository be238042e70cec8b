import { lstat, realpath, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import type { Removal } from '../../admin-api/publish.ts'
import { errnoOf, unlessMissing } from '../../base/files/storage-error.ts'
import type { ItemVersion } from '../../terraform/protocol/item-address.ts'
import type { ProviderAddress } from '../../terraform/protocol/provider-address.ts'
import { parseReleaseFile } from '../../terraform/protocol/release-files.ts'
import { parseVersion, type Version } from '../../terraform/protocol/versions/version.ts'
import { syncDirectory } from '../store/disk/durable-directories.ts'
import { Directory, type Entry, isVacant } from './directory.ts'
import { listProviderEntries, moduleNames, PROVIDER_DEPTH } from './directory-store.ts'
import { moduleVersionOf } from './module-files.ts'
import type { ReleaseRemover } from './releases.ts'

/** Deletes versions from an origin's directory, in every spelling and format, even if they are not served. */
export class DirectoryRemoval implements ReleaseRemover {
  readonly #root: string
  readonly #isOptional: boolean

  /** The directory is optional in a fleet. */
  constructor(root: string, { isOptional }: { isOptional: boolean }) {
    this.#root = root
    this.#isOptional = isOptional
  }

  async find(item: ItemVersion): Promise<{ places: string[]; digests: [] }> {
    const { entries } = await this.#search(item)
    return { places: entries.map(({ absolutePath }) => absolutePath), digests: [] }
  }

  async remove(item: ItemVersion, { before }: { before: number }): Promise<Removal> {
    const { entries, problems } = await this.#search(item)
    const result: Removal = { removed: [], remaining: problems }
    if (!this.#isOptional && entries.length === 0 && (await isVacant(this.#root))) {
      const reason = `it is missing or empty, so the mirror did not search it; mount or restore it (if it is lost, run mkdir -p ${this.#root}/modules), and unpublish again`
      result.remaining.push({ place: this.#root, reason })
    }
    const links: [string, string][] = []
    for (const { absolutePath: path } of entries) {
      const stats = await unlessMissing(lstat(path), undefined)
      if (stats === undefined || stats.ctimeMs > before) continue
      try {
        if (stats.isSymbolicLink()) links.push([path, await unlessMissing(realpath(path), path)])
        await rm(path, { recursive: true, force: true })
        await syncDirectory(dirname(path))
        result.removed.push(path)
      } catch (error) {
        const reason = `the mirror cannot delete it (${errnoOf(error) ?? error}). It is no longer served; delete it yourself`
        result.remaining.push({ place: path, reason })
      }
    }
    for (const [link, place] of links) {
      const reason = `${link} was only a link to it, and other versions may use it too; delete it yourself`
      if (await unlessMissing(lstat(place), undefined)) result.remaining.push({ place, reason })
    }
    return result
  }

  async #search(item: ItemVersion): Promise<{ entries: Entry[]; problems: Removal['remaining'] }> {
    const problems: Removal['remaining'] = []
    const directory = new Directory(this.#root, ({ path, text }) => {
      problems.push({ place: `${this.#root}/${path}`, reason: `it ${text}, so the mirror did not search it` })
    })
    const search = async (): Promise<Entry[]> =>
      item.kind === 'provider'
        ? await findProviderEntries(directory, item.address, item.version)
        : (await directory.listAt(moduleNames(item.address))).filter((each) => moduleVersionOf(each) === item.version)
    return { entries: await unlessMissing(search(), []), problems }
  }
}

/** A directory named after the version is deleted whole, because GoReleaser leaves binaries beside the zips. */
async function findProviderEntries(directory: Directory, address: ProviderAddress, version: Version): Promise<Entry[]> {
  const versionOf = ({ name }: Entry) => parseReleaseFile(name)?.release?.version
  const found: Entry[] = []
  for (const entry of await listProviderEntries(directory, address)) {
    const files = await directory.files([entry], PROVIDER_DEPTH)
    const isNamed = entry.stats.isDirectory() && parseVersion(entry.name.replace(/^v/i, '')) === version
    const isWhole = isNamed && files.every((file) => (versionOf(file) ?? version) === version)
    found.push(...(isWhole ? [entry] : files.filter((file) => versionOf(file) === version)))
  }
  return found
}
