export interface MedianAndRange {
  readonly median: number
  readonly min: number
  readonly max: number
}

/**
 * The results of several candidates over the same rounds. They are compared round by round, because a temporary
 * slowdown of the machine affects all of them.
 */
export class BenchmarkRounds<Name extends string> {
  readonly #values = new Map<Name, number[]>()

  /** Runs every candidate once a round, beginning with another one each time. */
  static async run<Name extends string>(
    count: number,
    candidates: Readonly<Record<Name, () => Promise<number>>>,
  ): Promise<BenchmarkRounds<Name>> {
    const rounds = new BenchmarkRounds<Name>()
    const names = Object.keys(candidates) as Name[]
    for (let round = 0; round < count; round++) {
      for (let offset = 0; offset < names.length; offset++) {
        const name = names[(round + offset) % names.length]
        if (name !== undefined) rounds.add(name, await candidates[name]())
      }
    }
    return rounds
  }

  add(name: Name, value: number): void {
    this.#values.set(name, [...(this.#values.get(name) ?? []), value])
  }

  spread(name: Name): MedianAndRange {
    return computeMedianAndRange(this.#values.get(name) ?? [])
  }

  /** The median and range of the per-round ratios to a peer, or to the sum of several peers. */
  ratio(name: Name, ...peers: [Name, ...Name[]]): MedianAndRange {
    return this.#compare(name, peers, (value, peer) => value / peer)
  }

  /** The median and range of the per-round differences. */
  difference(name: Name, peer: Name): MedianAndRange {
    return this.#compare(name, [peer], (value, other) => value - other)
  }

  #compare(name: Name, peers: readonly Name[], compare: (value: number, peer: number) => number): MedianAndRange {
    const sumPeers = (round: number): number =>
      peers.reduce((sum, peer) => sum + (this.#values.get(peer)?.[round] ?? Number.NaN), 0)
    return computeMedianAndRange((this.#values.get(name) ?? []).map((value, round) => compare(value, sumPeers(round))))
  }
}

/** @throws Error if `numbers` is empty or contains NaN */
export function computeMedianAndRange(numbers: readonly number[]): MedianAndRange {
  if (numbers.length === 0 || numbers.some(Number.isNaN)) throw new Error('nothing was measured')
  const sorted = numbers.toSorted((a, b) => a - b)
  const middle = sorted.length / 2
  const at = (index: number): number => sorted[index] ?? Number.NaN
  const median = Number.isInteger(middle) ? (at(middle - 1) + at(middle)) / 2 : at(Math.floor(middle))
  return { median, min: at(0), max: at(sorted.length - 1) }
}
