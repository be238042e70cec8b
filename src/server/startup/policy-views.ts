import { LRUCache } from 'lru-cache'
import type { View } from '../mirror/view.ts'
import { ObjectionReport } from '../mirror/visibility/objection-report.ts'
import { PolicyFilter, type PolicyFilterParts } from '../mirror/visibility/policy-filter.ts'
import { VersionHistory } from '../mirror/visibility/version-history.ts'
import { VersionResearch } from '../mirror/visibility/version-research.ts'
import type { Policy } from '../policy/policy.ts'
import { showsOrigin } from '../policy/visible-origin.ts'
import type { UseCaseParts } from './use-case-parts.ts'
import type { UseCases } from './use-cases.ts'

/** A view whose filter can also say why it hides something. */
export interface PolicyView extends View {
  readonly filter?: PolicyFilter
}

/** Makes the views of policies. What it has learned about versions outlives a reload. */
export class PolicyViews {
  readonly history: VersionHistory
  readonly #parts: PolicyFilterParts

  constructor(
    { folder, sources, metrics, shutdown, now, log }: UseCaseParts,
    useCases: UseCases,
    countsAge: () => boolean,
  ) {
    const fleet = () => (countsAge() ? useCases.fleet?.history : undefined)
    this.history = new VersionHistory({ records: folder.records, fleet, now, log })
    const research = new VersionResearch({ history: this.history, kinds: useCases.kinds, sources, shutdown, now })
    this.#parts = { research, report: new ObjectionReport({ observer: metrics.access, now, log }), sources, now }
  }

  get research(): VersionResearch {
    return this.#parts.research
  }

  get report(): ObjectionReport {
    return this.#parts.report
  }

  /** What the policies leave of a view. An origin of which they leave nothing counts as not configured. */
  narrow({ id, allowsOrigin }: View, policies: readonly Policy[]): PolicyView {
    const shown = new LRUCache<string, boolean>({ max: 1_000, memoMethod: (host) => showsOrigin(policies, host) })
    const filter = new PolicyFilter(policies, this.#parts)
    return { id, allowsOrigin: (hostname) => shown.memo(hostname) && allowsOrigin(hostname), filter }
  }

  /** Waits until no origin is being asked for dates. */
  idle(): Promise<void> {
    return this.#parts.research.idle()
  }
}
