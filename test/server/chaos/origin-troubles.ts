import type { Fault } from '../../fixtures/origin/fault.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import type { RequestKind } from '../../fixtures/origin/origin-request.ts'
import type { MachineWatch } from './machine-watch.ts'
import { beginPeriod, endPeriod, type Period, type Span, type Timeline, touches, without } from './timeline.ts'
import { type Effect, type Recipe, reaches, type Scope, strikes, type Trouble } from './trouble.ts'

/** How long an incomplete release and a 404 are cached by default. */
export const BELIEF_MS = 30_000
/** An origin request that was running when a fault ended finishes within this time. */
const SLACK_MS = 4_000
/** A request that a busy machine delayed continues until its own timeout. */
const BUSY_SLACK_MS = 9_000

interface ActiveFault {
  readonly fault: Fault
  readonly incident: Trouble | undefined
  readonly transient: boolean
}

/** Injects all faults into the origin, and keeps their history. */
export class OriginTroubles {
  readonly #origin: TestOrigin
  readonly #timeline: Timeline
  readonly #machine: MachineWatch
  readonly #faults: ActiveFault[] = []
  readonly #all: Trouble[] = []
  #stopped: Trouble | undefined

  constructor(parts: { origin: TestOrigin; timeline: Timeline; machine: MachineWatch }) {
    this.#origin = parts.origin
    this.#timeline = parts.timeline
    this.#machine = parts.machine
  }

  /** The number of active faults. */
  get count(): number {
    return this.#faults.length
  }

  /** Injects a fault for the requests in a scope. Only the newest one-time fault stays active. */
  async add(recipe: Recipe, scope: Scope & { kinds: readonly RequestKind[] }): Promise<void> {
    const transient = recipe.times === 1 && recipe.effect === undefined
    if (transient) await this.#clear(({ transient }) => transient)
    const { kinds, host, provider, version, platform } = scope
    const matcher = {
      kind: kinds,
      ...(host === undefined ? {} : { host }),
      ...(provider === undefined ? {} : { provider: nameAtOrigin(this.#origin, provider) }),
      ...(version === undefined ? {} : { version }),
      ...(platform === undefined ? {} : { platform }),
      ...(recipe.times === undefined ? {} : { times: recipe.times }),
      ...(recipe.when === undefined ? {} : { when: recipe.when }),
    }
    const effect = mergeEffects(kinds.flatMap((kind) => recipe.effect?.(kind) ?? []))
    // With few failures, retries still get a correct response.
    if (recipe.times !== undefined) delete effect?.blocks
    let incident: Trouble | undefined
    const record = (period: Period): void => {
      if (effect === undefined) return
      incident = { ...scope, ...effect, name: recipe.name, period }
      this.#all.push(incident)
    }
    await beginPeriod(record, () => {
      this.#faults.push({ fault: this.#origin.fault(matcher, recipe.behaviour), incident, transient })
    })
  }

  /** Records an incident that this class does not end. */
  record(incident: Trouble): void {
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
    const record = (period: Period): void => {
      this.#stopped = { name: 'the origin is stopped', statuses: [502, 504], blocks: true, period }
      this.#all.push(this.#stopped)
    }
    await beginPeriod(record, () => this.#origin.stop())
  }

  async startOrigin(): Promise<void> {
    if (this.#stopped === undefined) return
    await endPeriod(this.#stopped.period, () => this.#origin.start())
    this.#stopped = undefined
  }

  /** The incidents that may still affect requests in this scope during `span`. */
  findAffecting(scope: Scope, span: Span): Trouble[] {
    const busy = this.#machine.busySpans().map((stretch) => toBusyIncident(stretch))
    return [...this.#all, ...busy].filter((incident) => {
      if (!reaches(incident, scope)) return false
      const { period, memoryMs = BELIEF_MS, slackMs = SLACK_MS } = incident
      return touches({ from: period.from, to: period.to + slackMs }, this.#timeline.getCacheWindows(span, memoryMs))
    })
  }

  /** The parts of the spans in which the origin could respond correctly to requests in this scope. */
  getAvailableSpans(scope: Scope, spans: readonly Span[]): Span[] {
    // The mirror may not have noticed a rate limit yet, so only requests that match it are certainly blocked.
    const blocking = this.#all.filter((incident) => incident.blocks === true && strikes(incident, scope))
    return without(
      spans,
      blocking.map(({ period }) => period),
    )
  }

  async #clear(which: (active: ActiveFault) => boolean): Promise<void> {
    for (const active of this.#faults.filter(which)) {
      this.#faults.splice(this.#faults.indexOf(active), 1)
      if (active.incident === undefined) active.fault.clear()
      else await endPeriod(active.incident.period, () => active.fault.clear())
    }
  }
}

/** `HOST/NAMESPACE/TYPE` as the test origin's matchers and counts expect it, which omits its first host. */
export function nameAtOrigin({ hosts }: TestOrigin, provider: string): string {
  const prefix = `${hosts[0]}/`
  return provider.startsWith(prefix) ? provider.slice(prefix.length) : provider
}

/** A busy machine explains late responses, but never wrong ones. */
function toBusyIncident({ from, to }: Span): Trouble {
  const period = { from, certainFrom: from, certainTo: to, to }
  return { name: 'the machine is busy', statuses: [504], slackMs: BUSY_SLACK_MS, period }
}

function mergeEffects(effects: readonly Effect[]): { -readonly [K in keyof Effect]: Effect[K] } | undefined {
  if (effects.length === 0) return undefined
  return Object.assign({}, ...effects, { statuses: [...new Set(effects.flatMap(({ statuses }) => statuses))] })
}
