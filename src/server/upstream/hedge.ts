import { setTimeout as sleep } from 'node:timers/promises'

/**
 * Runs `attempt`, and once more beside it if it takes longer than `afterMs`: one connection may hang while others work. The first
 * result counts, and the other attempt is aborted. @throws the error of the first attempt
 */
export async function hedge<T>(
  attempt: (signal: AbortSignal) => Promise<T>,
  { afterMs, signal }: { afterMs: number; signal: AbortSignal },
): Promise<T> {
  const finished = new AbortController()
  const each = AbortSignal.any([signal, finished.signal])
  try {
    const first = attempt(each)
    const late = sleep(afterMs, 'late' as const, { signal: each, ref: false }).catch(() => 'late' as const)
    const result = await Promise.race([first.then((value) => ({ value })), late])
    if (result !== 'late') return result.value
    if (signal.aborted) return await first
    return await firstSuccess(first, attempt(each))
  } finally {
    finished.abort()
  }
}

async function firstSuccess<T>(first: Promise<T>, second: Promise<T>): Promise<T> {
  const either = Promise.any([first, second])
  return await either.catch(async () => await second.catch(async () => await first))
}
