/** Counters that a test prints as a table. */
export class NamedCounters {
  readonly #counts: Map<string, number>

  /** `names` come first in the table, even with a count of zero. */
  constructor(names: Iterable<string> = []) {
    this.#counts = new Map(Array.from(names, (name) => [name, 0]))
  }

  add(name: string, count = 1): void {
    this.#counts.set(name, this.count(name) + count)
  }

  count(name: string): number {
    return this.#counts.get(name) ?? 0
  }

  /** All counts, for an assertion. */
  toObject(): Record<string, number> {
    return Object.fromEntries(this.#counts)
  }

  /** One line for each counter: the given names first, then the others in order of appearance. */
  toString(): string {
    const lines = [...this.#counts].map(([name, count]) => `  ${String(count).padStart(8)}  ${name}`)
    return lines.join('\n')
  }
}

/** Rejects on the first failure. */
export async function forEachConcurrently<T>(
  items: Iterable<T>,
  concurrency: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const rest = items[Symbol.iterator]()
  const worker = async (): Promise<void> => {
    for (let next = rest.next(); !next.done; next = rest.next()) await work(next.value)
  }
  await Promise.all(Array.from({ length: concurrency }, worker))
}
