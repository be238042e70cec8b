import { setImmediate } from 'node:timers/promises'

const BUSY_MS = 10
let yieldedAt = 0
let lastTurn: Promise<void> = Promise.resolve()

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

/** Resumes each caller in a separate turn of the event loop, so that I/O is handled between their next steps. */
export function takeEventLoopTurn(): Promise<void> {
  lastTurn = lastTurn.then(() => setImmediate())
  return lastTurn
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
