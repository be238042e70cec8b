import { setTimeout as sleep } from 'node:timers/promises'

/**
 * Runs `attempt`, and starts a second attempt in parallel if the first takes longer than `afterMs`, because one
 * connection may hang while others work. The first success wins, and the other attempt is aborted.
 * @throws the error of the first attempt
 */
export async function runHedgedRequest<T>(
  attempt: (signal: AbortSignal) => Promise<T>,
  { afterMs, signal }: { afterMs: number; signal: AbortSignal },
): Promise<T> {
  const finished = new AbortController()
  const attemptSignal = AbortSignal.any([signal, finished.signal])
  try {
    const first = attempt(attemptSignal)
    const late = sleep(afterMs, 'late' as const, { signal: attemptSignal, ref: false }).catch(() => 'late' as const)
    const result = await Promise.race([first.then((value) => ({ value })), late])
    if (result !== 'late') return result.value
    if (signal.aborted) return await first
    return await firstSuccess(first, attempt(attemptSignal))
  } finally {
    finished.abort()
  }
}

async function firstSuccess<T>(first: Promise<T>, second: Promise<T>): Promise<T> {
  const either = Promise.any([first, second])
  return await either.catch(async () => await second.catch(async () => await first))
}
