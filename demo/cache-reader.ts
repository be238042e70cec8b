import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { ProviderArchiveRecord, ProviderReleaseRecord } from '../src/server/mirror/providers/release-record.ts'
import { CURRENT_PLATFORM } from '../test/fixtures/terraform-cli.ts'
import type { PublishedItem } from './origin-process.ts'

/** Reads the records and blobs in the mirror's data directory. */
export class CacheReader {
  readonly #dataDir: string

  constructor(dataDir: string) {
    this.#dataDir = dataDir
  }

  /** Who signed the provider's archive for this platform. Undefined unless it is cached and signed. */
  async findSigner({ source, version }: PublishedItem) {
    const records = join(this.#dataDir, 'records/providers', source, 'versions', version)
    const archiveFile = join(records, 'archives', `${CURRENT_PLATFORM}.json`)
    if (!existsSync(archiveFile)) return undefined
    const { digest } = ProviderArchiveRecord.parse(await readJson(archiveFile))
    if (!this.hasBlob(digest)) return undefined
    const { platforms } = ProviderReleaseRecord.parse(await readJson(join(records, 'release.json')))
    const authentication = platforms[CURRENT_PLATFORM]?.authentication
    return authentication?.rule === 'signed-checksums' ? authentication.signer : undefined
  }

  /** `digest` is a hexadecimal SHA-256. */
  hasBlob(digest: string): boolean {
    return existsSync(join(this.#dataDir, 'blobs/sha256', digest.slice(0, 2), digest))
  }
}

async function readJson(file: string): Promise<unknown> {
  return JSON.parse(await readFile(file, 'utf8'))
}
