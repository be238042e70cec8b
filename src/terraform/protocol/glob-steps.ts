/**
 * One part of a glob. Given the offsets of `text` at which it may begin, it returns those at which it may end, both in
 * ascending order. Following all offsets at once needs no backtracking, so each part takes linear time.
 */
export type GlobStep = (text: string, starts: readonly number[]) => readonly number[]

/** Whether a wildcard may cover the character at this offset. */
export type GlobCharacterTest = (text: string, offset: number) => boolean

/** Whether the steps, one after the other, cover the whole text. */
export function matchesGlobSteps(steps: readonly GlobStep[], text: string): boolean {
  return followGlobSteps(steps, text, [0]).at(-1) === text.length
}

export function literalGlobStep(literal: string): GlobStep {
  return (text, starts) => starts.filter((at) => text.startsWith(literal, at)).map((at) => at + literal.length)
}

/** Covers one character. */
export function characterGlobStep(covers: GlobCharacterTest): GlobStep {
  return (text, starts) => starts.filter((at) => at < text.length && covers(text, at)).map((at) => at + 1)
}

/** Covers any number of characters. */
export function wildcardGlobStep(covers: GlobCharacterTest): GlobStep {
  return (text, starts) => {
    const ends: number[] = []
    for (let at of starts) {
      if (at <= (ends.at(-1) ?? -1)) continue
      ends.push(at)
      while (at < text.length && covers(text, at)) ends.push(++at)
    }
    return ends
  }
}

/** Covers what any of the alternatives covers. */
export function alternativesGlobStep(alternatives: readonly (readonly GlobStep[])[]): GlobStep {
  return (text, starts) => {
    const ends = new Set(alternatives.flatMap((steps) => followGlobSteps(steps, text, starts)))
    return [...ends].sort((a, b) => a - b)
  }
}

function followGlobSteps(steps: readonly GlobStep[], text: string, starts: readonly number[]): readonly number[] {
  let offsets = starts
  for (const step of steps) {
    if (offsets.length === 0) break
    offsets = step(text, offsets)
  }
  return offsets
}
