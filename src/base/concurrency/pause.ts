import { setImmediate } from 'node:timers/promises'

const BUSY_MS = 10
let pausedAt = 0

/** Lets other work run, if the process may have been busy for a while. @throws the reason of the signal */
export async function pause({ signal }: { readonly signal?: AbortSignal | undefined } = {}): Promise<void> {
  signal?.throwIfAborted()
  if (performance.now() - pausedAt < BUSY_MS) return
  await setImmediate()
  pausedAt = performance.now()
}

/** The same items, for a long loop. Awaiting a value that is already in memory does not let other work run. */
export async function* withPauses<T>(items: Iterable<T> | AsyncIterable<T>): AsyncGenerator<T, void, undefined> {
  for await (const item of items) {
    await pause()
    yield item
  }
}
