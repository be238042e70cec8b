import type { InjectedFault } from '../../fixtures/origin/fault.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import type { OriginRequestKind } from '../../fixtures/origin/origin-request.ts'
import type { CpuContentionMonitor } from './cpu-contention-monitor.ts'
import {
  canFaultAffectRequests,
  doRequestScopesOverlap,
  type OriginFaultEffect,
  type OriginFaultRecipe,
  type OriginIncident,
  type OriginRequestScope,
} from './origin-faults.ts'
import {
  beginTimePeriod,
  type ClockOffsetHistory,
  endTimePeriod,
  type FuzzyTimePeriod,
  overlapsAnySpan,
  subtractPeriodsFromSpans,
  type TimeSpan,
} from './timeline.ts'

/** How long an incomplete release and a 404 are cached by default. */
export const NEGATIVE_CACHE_TTL_MS = 30_000
/** An origin request that was running when a fault ended finishes within this time. */
const SLACK_MS = 4_000
/** A request that a busy machine delayed continues until its own timeout. */
const BUSY_SLACK_MS = 9_000

interface ActiveFault {
  readonly fault: InjectedFault
  readonly incident: OriginIncident | undefined
  readonly transient: boolean
}

/** Injects all faults into the origin, and keeps their history. */
export class OriginFaultTracker {
  readonly #origin: TestOrigin
  readonly #timeline: ClockOffsetHistory
  readonly #machine: CpuContentionMonitor
  readonly #faults: ActiveFault[] = []
  readonly #all: OriginIncident[] = []
  #stopped: OriginIncident | undefined

  constructor(parts: { origin: TestOrigin; timeline: ClockOffsetHistory; machine: CpuContentionMonitor }) {
    this.#origin = parts.origin
    this.#timeline = parts.timeline
    this.#machine = parts.machine
  }

  /** The number of active faults. */
  get count(): number {
    return this.#faults.length
  }

  /** Injects a fault for the requests in a scope. Only the newest one-time fault stays active. */
  async add(
    recipe: OriginFaultRecipe,
    scope: OriginRequestScope & { kinds: readonly OriginRequestKind[] },
  ): Promise<void> {
    const transient = recipe.times === 1 && recipe.effect === undefined
    if (transient) await this.#clear(({ transient }) => transient)
    const { kinds, host, provider, version, platform } = scope
    const matcher = {
      kind: kinds,
      ...(host === undefined ? {} : { host }),
      ...(provider === undefined ? {} : { provider: toTestOriginProviderName(this.#origin, provider) }),
      ...(version === undefined ? {} : { version }),
      ...(platform === undefined ? {} : { platform }),
      ...(recipe.times === undefined ? {} : { times: recipe.times }),
      ...(recipe.when === undefined ? {} : { when: recipe.when }),
    }
    const effect = mergeEffects(kinds.flatMap((kind) => recipe.effect?.(kind) ?? []))
    // With few failures, retries still get a correct response.
    if (recipe.times !== undefined) delete effect?.blocks
    let incident: OriginIncident | undefined
    const record = (period: FuzzyTimePeriod): void => {
      if (effect === undefined) return
      incident = { ...scope, ...effect, name: recipe.name, period }
      this.#all.push(incident)
    }
    await beginTimePeriod(record, () => {
      this.#faults.push({ fault: this.#origin.fault(matcher, recipe.behaviour), incident, transient })
    })
  }

  /** Records an incident that this class does not end. */
  record(incident: OriginIncident): void {
    this.#all.push(incident)
  }

  async clearOldest(): Promise<void> {
    const oldest = this.#faults[0]
    await this.#clear((active) => active === oldest)
  }

  /** Ends all of them; a stopped origin stays stopped. */
  async clearAll(): Promise<void> {
    await this.#clear(() => true)
  }

  /** Refuses connections until `startOrigin`. */
  async stopOrigin(): Promise<void> {
    if (this.#stopped !== undefined) return
    const record = (period: FuzzyTimePeriod): void => {
      this.#stopped = { name: 'the origin is stopped', statuses: [502, 504], blocks: true, period }
      this.#all.push(this.#stopped)
    }
    await beginTimePeriod(record, () => this.#origin.stop())
  }

  async startOrigin(): Promise<void> {
    if (this.#stopped === undefined) return
    await endTimePeriod(this.#stopped.period, () => this.#origin.start())
    this.#stopped = undefined
  }

  /** The incidents that may still affect requests in this scope during `span`. */
  findAffecting(scope: OriginRequestScope, span: TimeSpan): OriginIncident[] {
    const busy = this.#machine.busySpans().map((stretch) => toBusyIncident(stretch))
    return [...this.#all, ...busy].filter((incident) => {
      if (!canFaultAffectRequests(incident, scope)) return false
      const { period, memoryMs = NEGATIVE_CACHE_TTL_MS, slackMs = SLACK_MS } = incident
      return overlapsAnySpan(
        { from: period.from, to: period.to + slackMs },
        this.#timeline.getCacheWindows(span, memoryMs),
      )
    })
  }

  /** The parts of the spans in which the origin could respond correctly to requests in this scope. */
  getAvailableSpans(scope: OriginRequestScope, spans: readonly TimeSpan[]): TimeSpan[] {
    // The mirror may not have noticed a rate limit yet, so only requests that match it are certainly blocked.
    const blocking = this.#all.filter((incident) => incident.blocks === true && doRequestScopesOverlap(incident, scope))
    return subtractPeriodsFromSpans(
      spans,
      blocking.map(({ period }) => period),
    )
  }

  async #clear(which: (active: ActiveFault) => boolean): Promise<void> {
    for (const active of this.#faults.filter(which)) {
      this.#faults.splice(this.#faults.indexOf(active), 1)
      if (active.incident === undefined) active.fault.clear()
      else await endTimePeriod(active.incident.period, () => active.fault.clear())
    }
  }
}

/** `HOST/NAMESPACE/TYPE` as the test origin's matchers and counts expect it, which omits its first host. */
export function toTestOriginProviderName({ hosts }: TestOrigin, provider: string): string {
  const prefix = `${hosts[0]}/`
  return provider.startsWith(prefix) ? provider.slice(prefix.length) : provider
}

/** A busy machine explains late responses, but never wrong ones. */
function toBusyIncident({ from, to }: TimeSpan): OriginIncident {
  const period = { from, certainFrom: from, certainTo: to, to }
  return { name: 'the machine is busy', statuses: [504], slackMs: BUSY_SLACK_MS, period }
}

function mergeEffects(
  effects: readonly OriginFaultEffect[],
): { -readonly [K in keyof OriginFaultEffect]: OriginFaultEffect[K] } | undefined {
  if (effects.length === 0) return undefined
  return Object.assign({}, ...effects, { statuses: [...new Set(effects.flatMap(({ statuses }) => statuses))] })
}
