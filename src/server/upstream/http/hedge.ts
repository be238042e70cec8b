import type { ResourceBudget } from '../../../base/concurrency/resource-budget.ts'

export interface HedgeOptions<T> {
  /** An early hedge starts once the first attempt has received nothing for this long. */
  readonly idleMs: number
  /** Each early hedge takes one unit, so that an origin that is only slow does not get every request twice. */
  readonly earlyHedges: ResourceBudget
  /** After this time, a late hedge replaces the early one, even if data is still arriving. */
  readonly lateMs: number
  /** Any other result of a hedge counts as its failure. */
  readonly isSuccess: (result: T) => boolean
  readonly signal: AbortSignal
}

export interface HedgedAttempt {
  readonly signal: AbortSignal
  /** False for the first attempt. */
  readonly isHedge: boolean
  /** To call when a part of the body arrives, which postpones the early hedge. */
  readonly onData?: () => void
}

/**
 * Runs `attempt`, and a hedge beside it if it is slow, because one connection may hang while others work. The first
 * success wins, and aborts the other.
 * @throws the error of the first attempt, once all have failed
 */
export async function runHedgedRequest<T>(
  attempt: (options: HedgedAttempt) => Promise<T>,
  { idleMs, earlyHedges, lateMs, isSuccess, signal }: HedgeOptions<T>,
): Promise<T> {
  const [finished, replaced] = [new AbortController(), new AbortController()]
  const attemptSignal = AbortSignal.any([signal, finished.signal])
  const result = Promise.withResolvers<T>()
  let running = 1
  const onFailure = (): void => {
    if (--running === 0) result.resolve(first)
  }
  const hedge = (send: () => Promise<T>): void => {
    // Otherwise, more data would restart the timer.
    clearTimeout(idle)
    running += 1
    send().then((value) => (isSuccess(value) ? result.resolve(value) : onFailure()), onFailure)
  }
  const sendEarly = async (): Promise<T> => {
    const earlySignal = AbortSignal.any([attemptSignal, replaced.signal])
    using _unit = await earlyHedges.acquire(1, earlySignal)
    return await attempt({ signal: earlySignal, isHedge: true })
  }
  const sendLate = (): Promise<T> => {
    replaced.abort()
    return attempt({ signal: attemptSignal, isHedge: true })
  }
  const idle = setTimeout(hedge, idleMs, sendEarly).unref()
  const late = setTimeout(hedge, lateMs, sendLate).unref()
  const first = attempt({ signal: attemptSignal, isHedge: false, onData: () => idle.refresh() })
  first.then(result.resolve, onFailure)
  try {
    return await result.promise
  } finally {
    clearTimeout(idle)
    clearTimeout(late)
    finished.abort()
  }
}
