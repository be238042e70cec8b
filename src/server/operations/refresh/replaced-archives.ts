import { randomUUID } from 'node:crypto'
import { z } from 'zod'
import { nextPoll } from '../../../base/concurrency/next-poll.ts'
import { hasErrorCode, isMirrorError, MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import {
  dispatchByItemKind,
  formatItemAddress,
  formatItemName,
  type ItemVersion,
  parseFullItemAddress,
  parseItemVersionOrThrow,
} from '../../../terraform/protocol/item-address.ts'
import { parsePlatform } from '../../../terraform/protocol/platform.ts'
import type { PinSetStore } from '../../cache/pins/pin-set-store.ts'
import type { RecordKey, RecordStore } from '../../store/record-store.ts'
import type { OperationsByItemKind } from '../kinds/kind.ts'

/** A version, and the platforms that it had in the cache, as `OS_ARCH`. */
export interface CachedPlatforms {
  readonly id: ItemVersion
  readonly platforms: readonly string[]
}

export interface ReplacedArchiveParts {
  readonly kinds: OperationsByItemKind
  readonly fleet: { publish(id: ItemVersion): Promise<void> } | undefined
  readonly pins: Pick<PinSetStore, 'isPinned'>
  /** The records of this instance's state. */
  readonly records: RecordStore
  readonly shutdown: AbortSignal
  readonly log: Log
  /** The pause before `resume` repeats what has failed, in milliseconds. Default 300,000. */
  readonly retryMs?: number
}

/** Has a record for each version whose pinned archives an accepted change may have removed. */
const UNFINISHED = 'accepted-changes'
const RETRY_MS = 5 * 60_000
const UnfinishedChange = z.object({ address: z.string(), version: z.string(), platforms: z.array(z.string()) })

/** Fetches the archives that `refresh --accept` replaces. For pinned ones, the next start finishes that if needed. */
export class ReplacedArchiveFetcher {
  readonly #parts: ReplacedArchiveParts

  constructor(parts: ReplacedArchiveParts) {
    this.#parts = parts
  }

  /**
   * Call it before the change. Call the result afterward, which throws as `fetchReplacedArchives` does.
   * @throws MirrorError `STORAGE_*`
   */
  async prepare(cached: CachedPlatforms): Promise<() => Promise<void>> {
    const key = [UNFINISHED, randomUUID()]
    const { id, platforms } = this.#onlyPinned(cached)
    const change = { address: formatItemAddress(id), version: id.version, platforms }
    if (platforms.length > 0) await this.#parts.records.put(key, change)
    return () => this.#finish(key, cached)
  }

  /** Finishes the changes of earlier processes. Repeats those that fail until the mirror stops. Never rejects. */
  async resume(): Promise<void> {
    const { records, shutdown, log, retryMs = RETRY_MS } = this.#parts
    const report = (err: unknown): [] => {
      if (!shutdown.aborted) log.error({ err }, 'could not fetch the pinned archives of an accepted change')
      return []
    }
    // Listed only once, because later records belong to changes that this process is making.
    const unfinished = new Set(await records.children([UNFINISHED]).catch(report))
    do {
      for (const name of unfinished)
        if (!shutdown.aborted) await this.#resumeOne([UNFINISHED, name]).then(() => unfinished.delete(name), report)
    } while (unfinished.size > 0 && (await nextPoll(shutdown, retryMs)))
  }

  async #resumeOne(key: RecordKey): Promise<void> {
    const record = await this.#parts.records.get(key, { keepsDamaged: true })
    const { address, version, platforms } = UnfinishedChange.parse(record)
    const item = parseFullItemAddress(address)
    const id = { ...item, version: parseItemVersionOrThrow(item.kind, version) }
    // What is no longer pinned may have been purged since.
    await this.#finish(key, this.#onlyPinned({ id, platforms }))
  }

  async #finish(key: RecordKey, cached: CachedPlatforms): Promise<void> {
    await fetchReplacedArchives(this.#parts, cached)
    await this.#parts.records.delete(key)
  }

  #onlyPinned({ id, platforms }: CachedPlatforms): CachedPlatforms {
    return { id, platforms: platforms.filter((name) => this.#parts.pins.isPinned(`${formatItemName(id)} ${name}`)) }
  }
}

/**
 * Fetches the new archives of the platforms that an accepted change has removed from the cache, so that they still
 * install while the origin is down. In a fleet, call it only after the bucket has the new release.
 * @throws MirrorError with the code of the first failed download, after all have ended
 */
async function fetchReplacedArchives(
  { kinds, fleet, shutdown }: ReplacedArchiveParts,
  { id, platforms }: CachedPlatforms,
): Promise<void> {
  const operations = dispatchByItemKind(kinds, id)
  // The version may have been forgotten meanwhile.
  if (!(await operations.isCached(id.version))) return
  const kept = new Set(await operations.cachedPlatforms?.(id.version))
  const failures = new Map<string, MirrorError>()
  const fetch = async (name: string): Promise<void> => {
    const item = { ...id, platform: parsePlatform(name) }
    try {
      await operations.restore(item, shutdown)
      await fleet?.publish(item)
    } catch (error) {
      if (!isMirrorError(error)) throw error
      // The operator has also accepted that the new release lacks this platform.
      if (!hasErrorCode(error, 'PLATFORM_NOT_FOUND')) failures.set(name, error)
    }
  }
  await Promise.all(platforms.filter((name) => !kept.has(name)).map(fetch))
  const [cause] = failures.values()
  if (cause !== undefined) throw notCachedNowError(id, [...failures.keys()].sort(), cause)
}

function notCachedNowError(id: ItemVersion, platforms: readonly string[], cause: MirrorError): MirrorError {
  const address = formatItemAddress(id)
  const warm = `terramirror warm ${address}@${id.version} ${platforms.map((name) => `--platform ${name}`).join(' ')}`
  const message =
    `the change of ${address} ${id.version} was accepted, but it is not cached for ${platforms.join(', ')} now. ` +
    `To fetch it, run "${warm}". The download failed: ${cause.message}`
  return new MirrorError(cause.code, message, cause.fields, cause)
}
