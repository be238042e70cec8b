/** The time by which work must be done, as an abort signal and as the remaining time. */
export interface Deadline {
  readonly signal: AbortSignal
  remainingMs(): number
}

/** A deadline `ms` from now. Needs no clean-up: the timer keeps nothing alive. */
export function createDeadline(ms: number): Deadline {
  const end = performance.now() + ms
  return { signal: AbortSignal.timeout(ms), remainingMs: () => Math.max(0, Math.ceil(end - performance.now())) }
}

/** Waits for `work` at most `ms`; true if it settled, successfully or not. */
export async function settledWithin(work: Promise<unknown>, ms: number): Promise<boolean> {
  const timer = Promise.withResolvers<false>()
  const handle = setTimeout(() => timer.resolve(false), Math.max(0, ms))
  try {
    return await Promise.race([
      work.then(
        () => true,
        () => true,
      ),
      timer.promise,
    ])
  } finally {
    clearTimeout(handle)
  }
}
