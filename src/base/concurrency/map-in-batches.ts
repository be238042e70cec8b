const BATCH_SIZE = 8

/** Does `work` for all items, several at a time, and yields the results in order. */
export async function* mapInBatches<T, R>(items: readonly T[], work: (item: T) => Promise<R>): AsyncIterable<R> {
  for (let index = 0; index < items.length; index += BATCH_SIZE) {
    yield* await Promise.all(items.slice(index, index + BATCH_SIZE).map(work))
  }
}
