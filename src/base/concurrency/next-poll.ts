import { setTimeout as sleep } from 'node:timers/promises'

/** Waits without keeping the process alive. Returns false as soon as `signal` has fired. */
export function nextPoll(signal: AbortSignal, intervalMs: number): Promise<boolean> {
  return sleep(intervalMs, true, { signal, ref: false }).catch(() => false)
}
