import type { DiskFault } from './disk-fault.ts'
import { beginTimePeriod, endTimePeriod, type FuzzyTimePeriod, overlapsAnySpan, type TimeSpan } from './timeline.ts'

/** How long failed reads and writes may have effects after the disk works again. */
const SLACK_MS = 4_000

/** The state of the mirror during a request. */
export interface MirrorFaultConditions {
  /** Which run of the process got the request, counted from 1. */
  readonly life: number
  /** The mirror was starting, stopping or dead during the request. */
  readonly disturbed: boolean
  readonly sealed: boolean
  readonly unreadable: boolean
  /** Writes failed during the request, or shortly before it. */
  readonly unwritable: boolean
}

interface DiskFaultPeriod {
  readonly kind: DiskFault['kind']
  readonly period: FuzzyTimePeriod
}

/** What was done to a mirror's process and its disk, and when. */
export class MirrorFaultHistory {
  readonly #lives: { readonly sealed: boolean; readonly from: number }[] = []
  readonly #deaths: FuzzyTimePeriod[] = []
  readonly #diskFaults: DiskFaultPeriod[] = []

  /** Counts the starts, from 1. */
  get life(): number {
    return this.#lives.length
  }

  /** Call this before the process is spawned. */
  recordStarting({ sealed }: { sealed: boolean }): void {
    this.#lives.push({ sealed, from: performance.now() })
  }

  /** The process is up. */
  async recordUp(): Promise<void> {
    const death = this.#deaths.at(-1)
    if (death?.to === Number.POSITIVE_INFINITY) await endTimePeriod(death, () => undefined)
  }

  /** The process is about to be ended. */
  async recordStopping(): Promise<void> {
    await beginTimePeriod(
      (period) => this.#deaths.push(period),
      () => undefined,
    )
  }

  get activeDiskFault(): DiskFault['kind'] | undefined {
    return this.#findActiveDiskFault()?.kind
  }

  /** Records a disk fault that `apply` starts. */
  async beginDiskFault(kind: DiskFault['kind'], apply: () => Promise<unknown>): Promise<void> {
    await beginTimePeriod((period) => this.#diskFaults.push({ kind, period }), apply)
  }

  /** Ends the active disk fault, if any, by calling `apply`. */
  async endDiskFault(apply: () => Promise<unknown>): Promise<void> {
    const active = this.#findActiveDiskFault()
    if (active !== undefined) await endTimePeriod(active.period, apply)
  }

  /** The state of the mirror during a request. */
  getConditions(span: TimeSpan): MirrorFaultConditions {
    const wasAffectedBy = (kinds: readonly DiskFault['kind'][]): boolean =>
      this.#diskFaults.some(
        ({ kind, period }) =>
          kinds.includes(kind) && overlapsAnySpan({ from: period.from, to: period.to + SLACK_MS }, [span]),
      )
    const life = this.#lives.findLastIndex(({ from }) => from <= span.from)
    return {
      life: life + 1,
      disturbed: this.#deaths.some((death) => overlapsAnySpan(death, [span])),
      sealed: this.#lives[life]?.sealed ?? false,
      unreadable: wasAffectedBy(['unreadable']),
      unwritable: wasAffectedBy(['full', 'unwritable', 'unreadable']),
    }
  }

  #findActiveDiskFault(): DiskFaultPeriod | undefined {
    const last = this.#diskFaults.at(-1)
    return last?.period.to === Number.POSITIVE_INFINITY ? last : undefined
  }
}
