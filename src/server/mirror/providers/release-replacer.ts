import { z } from 'zod'
import { isMirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { redactUrl } from '../../../base/redaction.ts'
import { parseProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import { parseVersion } from '../../../terraform/protocol/versions/version.ts'
import type { ItemRemover } from '../../cache/inventory/item-remover.ts'
import { formatReleaseId, type ProviderReleaseId } from '../../cache/item-name.ts'
import type { RecordKey, RecordStore } from '../../store/record-store.ts'
import type { ProviderStore } from './provider-store.ts'
import type { ProviderReleaseRecord } from './release-record.ts'
import { toCachedPackageItem } from './release-record.ts'
import type { ProviderVersionWriteLock } from './version-write-lock.ts'

export interface ReleaseReplacerParts {
  readonly providerStore: ProviderStore
  readonly records: RecordStore
  readonly removal: Pick<ItemRemover, 'removeFrom'>
  readonly log: Log
}

const intentSchema = z.object({ format: z.literal(1), generation: z.number().int().positive(), at: z.string() })

/**
 * Replaces one generation of a frozen version with the next. Writing the release record is the commit point. A crash
 * before it leaves the old generation. A crash after it leaves the new one, and old archives that are no longer served.
 * A record in `replacements/…` tells the next process to remove those archives.
 */
export class ReleaseReplacer {
  readonly #parts: ReleaseReplacerParts

  constructor(parts: ReleaseReplacerParts) {
    this.#parts = parts
  }

  /**
   * Puts `next` in service. `save` must write it, or throw. If an old archive cannot be removed, that is logged, and
   * the next start tries again.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`; any error from `save`. Then the old generation stays
   */
  async replace(
    version: ProviderVersionWriteLock,
    next: ProviderReleaseRecord,
    save: () => Promise<void>,
  ): Promise<void> {
    const { records, log } = this.#parts
    const { generation, recordedAt: at } = next
    await records.put(intentKey(version.id), { format: 1, generation, at })
    await save()
    const release = formatReleaseId(version.id)
    log.warn(
      { release, generation },
      "replaced a release with its origin's current files, because an operator accepted the change",
    )
    await this.#retire(version, next, at)
  }

  /**
   * Finishes replacements that a crash interrupted. Call it once, before serving.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async resume(): Promise<void> {
    const { providerStore, records, log } = this.#parts
    for await (const key of keysBelow(records, ['replacements'], 4)) {
      const [, hostname = '', namespace = '', type = '', name = ''] = key
      const version = parseVersion(name)
      if (version === undefined) continue
      const intent = intentSchema.safeParse(await records.get(key)).data
      if (intent === undefined) continue
      const id = { address: parseProviderAddress({ hostname, namespace, type }), version }
      using locked = await providerStore.lock(id)
      const { release } = locked.cached
      if (release?.generation === intent.generation) await this.#retire(locked, release, intent.at)
      else await records.delete(key)
      log.info({ release: formatReleaseId(id) }, 'finished an interrupted replacement')
    }
  }

  async #retire(version: ProviderVersionWriteLock, release: ProviderReleaseRecord, at: string): Promise<void> {
    const { providerStore, records, removal, log } = this.#parts
    const { id } = version
    try {
      await version.freeze(release.generation, at)
      for (const [name, archive] of await providerStore.records.readRetired(id)) {
        await removal.removeFrom(version, toCachedPackageItem(`${formatReleaseId(id)} ${name}`, archive), 'invalid')
      }
      await this.#updateArchives(version, release)
      await records.delete(intentKey(id))
    } catch (error) {
      if (!isMirrorError(error)) throw error
      const message = 'could not remove everything of a replaced release; the next start tries again'
      log.error({ release: formatReleaseId(id), err: error }, message)
    }
  }

  /** Archives whose bytes did not change now belong to the new generation. */
  async #updateArchives(
    version: ProviderVersionWriteLock,
    { platforms, generation }: ProviderReleaseRecord,
  ): Promise<void> {
    for (const [name, archive] of version.cached.archives) {
      const published = platforms[name]
      if (published?.digest !== archive.digest || archive.generation >= generation) continue
      const { filename, authentication } = published
      const archiveUrl = redactUrl(published.archiveUrl)
      await version.saveArchive({ ...archive, filename, authentication, archiveUrl, generation })
    }
  }
}

function intentKey({ address: { hostname, namespace, type }, version }: ProviderReleaseId): RecordKey {
  return ['replacements', hostname, namespace, type, version]
}

async function* keysBelow(records: RecordStore, prefix: RecordKey, depth: number): AsyncIterable<RecordKey> {
  for (const name of await records.children(prefix)) {
    const key = [...prefix, name]
    if (depth === 1) yield key
    else yield* keysBelow(records, key, depth - 1)
  }
}
