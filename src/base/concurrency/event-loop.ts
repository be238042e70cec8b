import { setImmediate } from 'node:timers/promises'

const BUSY_MS = 10
let yieldedAt = 0

/**
 * Lets other work run, if the process may have been busy for a while.
 * @throws the reason of the signal
 */
export async function yieldToEventLoop({ signal }: { readonly signal?: AbortSignal | undefined } = {}): Promise<void> {
  signal?.throwIfAborted()
  if (performance.now() - yieldedAt < BUSY_MS) return
  await setImmediate()
  yieldedAt = performance.now()
}

/** Lets other work run during a long loop over `items`. Awaiting a value that is already in memory does not. */
export async function* withEventLoopYields<T>(
  items: Iterable<T> | AsyncIterable<T>,
): AsyncGenerator<T, void, undefined> {
  for await (const item of items) {
    await yieldToEventLoop()
    yield item
  }
}
