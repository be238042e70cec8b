import type { ResourceBudget } from '../../../base/concurrency/resource-budget.ts'

export interface HedgeOptions<T> {
  /** An early hedge starts once the first attempt has received nothing for this long. */
  readonly idleMs: number
  /** Each early hedge takes one unit, so that an origin that is only slow does not get every request twice. */
  readonly earlyHedges: ResourceBudget
  /**
   * After this time, a late hedge replaces the early one, even if data is still arriving. The late hedge is replaced in
   * turn once no attempt has received data for this long. That time doubles with each repeat, for slow origins.
   */
  readonly lateMs: number
  /** Any other result of a hedge counts as its failure. */
  readonly isSuccess: (result: T) => boolean
  readonly signal: AbortSignal
}

export interface HedgedAttempt {
  readonly signal: AbortSignal
  /** False for the first attempt. */
  readonly isHedge: boolean
  /** To call when a part of the body arrives, which postpones the early hedge and any repeat. */
  readonly onData: () => void
}

/**
 * Runs `attempt`, and a hedge beside it if it is slow, because one connection may hang while others work. The first
 * success wins, and aborts the other. The first attempt is never replaced, so a slow origin can finish its response.
 * @throws the error of the first attempt, once all have failed
 */
export async function runHedgedRequest<T>(
  attempt: (options: HedgedAttempt) => Promise<T>,
  { idleMs, earlyHedges, lateMs, isSuccess, signal }: HedgeOptions<T>,
): Promise<T> {
  const finished = new AbortController()
  const attemptSignal = AbortSignal.any([signal, finished.signal])
  const result = Promise.withResolvers<T>()
  let running = 1
  let hasFirstFailed = false
  let currentHedge: AbortController | undefined

  const onData = (): void => void idle.refresh()
  const onFailure = (): void => {
    if (--running === 0) result.resolve(first)
  }
  const send = (hedgeSignal: AbortSignal): Promise<T> => attempt({ signal: hedgeSignal, isHedge: true, onData })
  const sendWithinBudget = async (hedgeSignal: AbortSignal): Promise<T> => {
    using _unit = await earlyHedges.acquire(1, hedgeSignal)
    return await send(hedgeSignal)
  }
  const replaceHedge = (sendHedge: typeof send): void => {
    // Otherwise, more data would restart the timer.
    clearTimeout(idle)
    currentHedge?.abort()
    currentHedge = new AbortController()
    running += 1
    const response = sendHedge(AbortSignal.any([attemptSignal, currentHedge.signal]))
    response.then((value) => (isSuccess(value) ? result.resolve(value) : onFailure()), onFailure)
  }
  const startLateHedge = (repeatAfterMs: number): void => {
    replaceHedge(send)
    idle = setTimeout(() => {
      // More hedges would keep the caller from seeing the failure, and from retrying.
      if (!hasFirstFailed) startLateHedge(repeatAfterMs * 2)
    }, repeatAfterMs).unref()
  }

  let idle = setTimeout(replaceHedge, idleMs, sendWithinBudget).unref()
  const late = setTimeout(() => startLateHedge(lateMs), lateMs).unref()
  const first = attempt({ signal: attemptSignal, isHedge: false, onData })
  first.then(result.resolve, () => {
    hasFirstFailed = true
    onFailure()
  })
  try {
    return await result.promise
  } finally {
    clearTimeout(idle)
    clearTimeout(late)
    finished.abort()
  }
}
