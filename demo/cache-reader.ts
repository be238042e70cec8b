import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { ProviderArchiveRecord, ProviderReleaseRecord } from '../src/server/mirror/providers/release-record.ts'
import { globSorted } from './paths.ts'

/** Reads the records and blobs in the mirror's data directory. */
export class CacheReader {
  readonly #dataDir: string

  constructor(dataDir: string) {
    this.#dataDir = dataDir
  }

  /** The records of all cached archives. */
  async archives(): Promise<ProviderArchiveRecord[]> {
    const texts = await this.#readAll('records/providers/*/*/*/versions/*/archives/*.json')
    return texts.map((text) => ProviderArchiveRecord.parse(JSON.parse(text)))
  }

  /** The records of all releases, with the origin's metadata and the signer. */
  async releases(): Promise<ProviderReleaseRecord[]> {
    const texts = await this.#readAll('records/providers/*/*/*/versions/*/release.json')
    return texts.map((text) => ProviderReleaseRecord.parse(JSON.parse(text)))
  }

  /** Digest (which is the name) and size in bytes of every blob. */
  async blobs(): Promise<{ digest: string; size: number }[]> {
    const found: { digest: string; size: number }[] = []
    for (const path of await globSorted('blobs/sha256/*/*', this.#dataDir)) {
      const { size } = await stat(join(this.#dataDir, path))
      found.push({ digest: path.slice(path.lastIndexOf('/') + 1), size })
    }
    return found
  }

  async #readAll(pattern: string): Promise<string[]> {
    const texts: string[] = []
    for (const path of await globSorted(pattern, this.#dataDir)) {
      texts.push(await readFile(join(this.#dataDir, path), 'utf8'))
    }
    return texts
  }
}
