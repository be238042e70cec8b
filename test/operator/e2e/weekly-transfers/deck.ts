import type { SeededRandom } from '../../../server/chaos/random.ts'

/** Draws every card once before it repeats one, so that even a short run sees them all. */
export function createShuffledDeck<T>(cards: readonly T[], random: SeededRandom): () => T {
  const left: T[] = []
  return () => {
    if (left.length === 0) left.push(...cards)
    return left.splice(random.int(0, left.length - 1), 1)[0] as T
  }
}
