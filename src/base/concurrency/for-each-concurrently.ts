export interface ConcurrentLoopOptions {
  readonly concurrency: number
  /** Starts no further item once it aborts. */
  readonly signal?: AbortSignal
  /** Awaited before each item. */
  readonly before?: () => Promise<void>
}

/**
 * Does `work` for each item, `concurrency` in parallel, and takes an item from `items` only when it can start.
 * @throws the first error of `items`, `before` or `work`, after running work has ended; the reason of the signal
 */
export async function forEachConcurrently<T>(
  items: Iterable<T> | AsyncIterable<T>,
  { concurrency, signal, before = async () => undefined }: ConcurrentLoopOptions,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const source = iterate(items)
  const failures: unknown[] = []
  const worker = async (): Promise<void> => {
    while (failures.length === 0) {
      signal?.throwIfAborted()
      const next = await source.next()
      if (next.done) return
      await before()
      await work(next.value)
    }
  }
  await Promise.all(Array.from({ length: concurrency }, () => worker().catch((error: unknown) => failures.push(error))))
  await source.return()
  signal?.throwIfAborted()
  if (failures.length > 0) throw failures[0]
}

/** One iterator that several workers can share. */
async function* iterate<T>(items: Iterable<T> | AsyncIterable<T>): AsyncGenerator<T, void, undefined> {
  yield* items
}
