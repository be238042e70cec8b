import type { PlannedItem } from '../../../admin-api/warm.ts'
import { withPauses } from '../../../base/concurrency/pause.ts'
import type { Log } from '../../../base/log.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import type { Inventory } from '../../cache/inventory/inventory.ts'
import type { ModuleCallsReader } from '../../mirror/modules/module-calls-reader.ts'
import type { Modules } from '../../mirror/modules/modules.ts'
import type { Providers } from '../../mirror/providers/providers.ts'
import type { Sources } from '../../mirror/upstreams.ts'
import type { View } from '../../mirror/view.ts'
import type { JobContext, JobKind } from '../jobs/job-kind.ts'
import type { Pins } from '../pins.ts'
import type { RepositoryOperations } from '../repositories/repository-operations.ts'
import { Coverage } from './coverage.ts'
import { Fetching } from './fetching.ts'
import { addPinnedPrograms } from './pinned-programs.ts'
import { Planning, type WarmPlan } from './planning.ts'
import { SyntaxBudget } from './syntax-budget.ts'
import { VersionChoice } from './version-choice.ts'
import type { WantedItems } from './wanted-items.ts'
import { WarmRequest } from './warm-request.ts'
import { parseWarmRequest } from './warm-request-parser.ts'
import { walkWanted } from './warm-walk.ts'
import type { WarmWork } from './warm-work.ts'

/** Time limit for parsing one request. */
const CHECK_MS = 5 * 60_000

/** A dry run ends within one request, for which clients wait. */
const PLAN_MS = 60_000

export interface WarmParts {
  readonly providers: Providers
  readonly modules: Modules
  /** Undefined if no git repositories are served. */
  readonly repositories?: RepositoryOperations | undefined
  readonly calls: Pick<ModuleCallsReader, 'open'>
  /** The origin of addresses without a host, except in files and if the request names the client. */
  readonly defaultOrigin: Hostname
  /** True for a host name under which clients reach this mirror. */
  readonly isOwnHost?: (host: string) => boolean
  readonly inventory: Pick<Inventory, 'has' | 'whenReconciled'>
  /** Items that it hides are not warmed. */
  readonly view: View
  /** What clients see under the current global policy. */
  readonly clientView?: () => View | undefined
  /** Says why clients will not see an item, although it is cached. */
  readonly findHiddenReason?: (name: string, how: { queriesOrigin: boolean }) => Promise<string | undefined>
  /** As in `ServerOptions`. */
  readonly impliesPrograms?: boolean | undefined
  readonly pinSets?: Pick<Pins, 'putResult'>
  readonly sources: Sources
  readonly now: () => number
  readonly log: Log
  /** The time limit of a dry run, in milliseconds; 60,000 by default. */
  readonly planLimitMs?: number
}

/**
 * Caches providers and modules before anyone requests them: single ones, or everything that lock files and a
 * configuration need. It fetches them as clients do, so the same checks apply.
 */
export class Warm {
  readonly #parts: WarmParts
  readonly #memoryBudget = new SyntaxBudget()
  /** The job kind `warm`. */
  readonly kind: JobKind<WarmRequest>

  constructor(parts: WarmParts) {
    this.#parts = parts
    this.kind = {
      kind: 'warm',
      request: WarmRequest,
      check: (request) => this.#check(request),
      run: (request, job) => this.#run(request, job),
    }
  }

  /**
   * Lists what a job with this request would fetch. Requests metadata from origins, but downloads no archives. Items
   * that cannot be looked up within a minute are `failed`, with that reason.
   * @throws MirrorError `REQUEST_INVALID`, `CONFIGURATION_FILE_INVALID`, `OVERLOADED`, or the signal's reason
   */
  plan(request: WarmRequest, signal: AbortSignal): Promise<WarmPlan> {
    return this.#memoryBudget.run(request, signal, async (onParsed) => {
      const parsed = await this.#parse(request, signal)
      onParsed()
      return await this.#plan(parsed, signal)
    })
  }

  async #plan(parsed: WantedItems, signal: AbortSignal): Promise<WarmPlan> {
    const { planLimitMs: limitMs = PLAN_MS } = this.#parts
    const planner = new Planning(
      { ...this.#parts, follows: parsed.followModules, limitMs },
      signal,
      new Coverage(parsed),
    )
    await this.#walk(parsed, planner)
    const items: PlannedItem[] = []
    const { plan } = planner
    for await (const planned of withPauses(plan.items)) {
      const isAvailable = planned.outcome === 'fetch' || planned.outcome === 'held'
      const reason = isAvailable
        ? await this.#parts.findHiddenReason?.(planned.item, { queriesOrigin: false })
        : undefined
      items.push(reason === undefined ? planned : { ...planned, reason })
    }
    return { ...plan, items }
  }

  async #check(request: WarmRequest): Promise<void> {
    // Among several roots, an invalid one does not invalidate the request, so they need not be read twice.
    const hasSeveral = (request.configurationRoots?.length ?? 1) > 1
    const checked = hasSeveral ? { ...request, configurationRoots: [] } : request
    const signal = AbortSignal.timeout(CHECK_MS)
    await this.#memoryBudget.run(checked, signal, async () => void (await this.#parse(checked, signal)))
  }

  async #run(request: WarmRequest, job: JobContext): Promise<void> {
    const parsed = await this.#parse(request, job.signal)
    const fetcher = new Fetching(job, this.#parts, new Coverage(parsed))
    await this.#walk(parsed, fetcher)
    await fetcher.failEvictedItems()
    for (const [item, refs] of fetcher.refs.byItem()) job.recordRefs(item, refs)
    job.report(fetcher.coverage.report(fetcher.failures))
    if (request.pin === undefined) return
    // As part of the job, the pin survives a restart, and exists as soon as the job is done.
    job.signal.throwIfAborted()
    await this.#parts.pinSets?.putResult(request.pin, job.snapshot())
    // A purge may have removed an item just before it was pinned.
    await fetcher.failEvictedItems()
    job.report(fetcher.coverage.report(fetcher.failures))
  }

  async #parse(request: WarmRequest, signal: AbortSignal): Promise<WantedItems> {
    const { defaultOrigin, view, impliesPrograms = false } = this.#parts
    const parsed = await parseWarmRequest(request, defaultOrigin, signal)
    return view.servesPrograms?.() ? addPinnedPrograms(parsed, request.configuration, impliesPrograms) : parsed
  }

  #walk(parsed: WantedItems, work: WarmWork): Promise<void> {
    return walkWanted(parsed, work, { ...this.#parts, versionResolver: new VersionChoice(this.#parts) })
  }
}
