import { LRUCache } from 'lru-cache'
import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { isMirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { isYoung } from '../../../base/runtime/age.ts'
import type { Reloadable } from '../../../base/runtime/reloadable.ts'
import { formatModuleName, type ModuleId } from '../../cache/item-name.ts'
import type { CacheResult, Call } from '../call.ts'
import type { ClientWork } from '../client-work.ts'
import type { Freshness } from '../freshness.ts'
import { SingleFlight } from '../single-flight.ts'
import type { ModuleUpstreamFor } from '../upstreams.ts'
import type { FetchRequest, ModuleFetches } from './module-fetch.ts'
import type { ModuleRecord, ModuleState } from './module-record.ts'

export interface SourceChecksParts {
  readonly fetches: ModuleFetches
  readonly upstreamFor: ModuleUpstreamFor
  /** Applies to a branch or tag and its repository as it does to a list and its origin. */
  readonly freshness: Reloadable<Freshness>
  /** Counts the fetches and checks that clients wait for. */
  readonly clientWork?: ClientWork
  readonly now: () => number
  readonly log: Log
}

/** Checks from time to time whether the repositories of cached modules have moved a branch or a tag. */
export class SourceChecks {
  readonly #parts: SourceChecksParts
  readonly #checks: SingleFlight<ModuleRecord>
  /** When a repository was queried, and how long the result stays fresh. */
  readonly #checked = new LRUCache<string, { at: number; forMs: number }>({ max: 5_000 })

  constructor(parts: SourceChecksParts) {
    this.#parts = parts
    this.#checks = new SingleFlight(parts)
  }

  /** The cached state. A branch is followed first, if its repository responds soon. A moved tag is only reported. */
  async current(id: ModuleId, cached: ModuleRecord, call: Call): Promise<CacheResult<ModuleState>> {
    const { freshness, upstreamFor, now } = this.#parts
    const { freshForMs, graceMs } = freshness()
    const { revision } = cached.state
    const checked = this.#checked.get(formatModuleName(id))
    const isFresh = checked !== undefined && isYoung(now() - checked.at, Math.min(checked.forMs, freshForMs))
    if (isFresh || revision.kind === 'archive' || upstreamFor(id.address.hostname) === undefined) {
      return { value: cached.state, outcome: 'hit' }
    }
    const check = this.#checks.run(
      formatModuleName(id),
      (_, abandoned) => this.#check(id, cached, { hops: call.hops, abandoned }),
      call.leaving,
    )
    if (!revision.moving) return { value: cached.state, outcome: 'hit' }
    if (!(await settledWithin(check.done, Math.min(graceMs, call.deadline.remainingMs())))) {
      return { value: cached.state, outcome: 'stale' }
    }
    try {
      const { state } = await check.done
      return { value: state, outcome: state === cached.state ? 'hit' : 'miss' }
    } catch (error) {
      if (!isMirrorError(error)) throw error
      return { value: cached.state, outcome: 'stale', reason: error }
    }
  }

  /** Notes that the repository has just been queried for another reason. */
  confirm(id: ModuleId): void {
    this.#checked.set(formatModuleName(id), { at: this.#parts.now(), forMs: this.#parts.freshness().freshForMs })
  }

  /** When the repository was last queried, in milliseconds since 1970. */
  checkedAt(id: ModuleId): number | undefined {
    return this.#checked.peek(formatModuleName(id))?.at
  }

  /** Waits until nothing is being checked. */
  async idle(): Promise<void> {
    await this.#checks.idle()
  }

  async #check(id: ModuleId, cached: ModuleRecord, request: FetchRequest): Promise<ModuleRecord> {
    const { fetches, freshness, now, log } = this.#parts
    const { freshForMs, backOffMs } = freshness()
    const name = formatModuleName(id)
    try {
      const record = await fetches.follow(id, cached, request)
      this.#checked.set(name, { at: now(), forMs: freshForMs })
      return record
    } catch (error) {
      if (request.abandoned.aborted) throw error
      this.#checked.set(name, { at: now(), forMs: Math.min(backOffMs, freshForMs) })
      log.warn({ module: name, err: error }, 'could not check whether the source of a module has moved')
      throw error
    }
  }
}
