import type { ChaosRun } from './chaos.ts'

/** One kind of step. */
export interface ChaosStep {
  /** How often it is taken, relative to the others. */
  readonly weight: number
  /** Only runs in stormy phases. */
  readonly storm?: true
  /** Its choices must come only from the run's random numbers, never from responses. */
  readonly run: (chaos: ChaosRun) => Promise<void>
}
