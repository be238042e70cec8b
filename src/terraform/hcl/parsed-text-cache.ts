/** What was parsed from a text. Everyone who has that text shares `value`, so it must not be changed. */
export interface ParsedText<T> {
  readonly value: T
  /** The objects that `value` consists of. */
  readonly nodes: number
}

/** About 80 MB. */
const MAX_NODES = 1_500_000
const CHARACTERS_PER_NODE = 50

/**
 * The results of parsing, by text, so that units and roots with the same file parse it once. Texts can hold secrets, so
 * a cache belongs to a `SourceTree` and never to the process.
 */
export class ParsedTextCache {
  readonly #byKind = new Map<string, Map<string, ParsedText<unknown>>>()
  #nodes = 0

  /** A `kind` must always stand for the same type, and for the same way to parse. */
  get<T>(kind: string, text: string): ParsedText<T> | undefined {
    return this.#byKind.get(kind)?.get(text) as ParsedText<T> | undefined
  }

  /** A full cache starts again from nothing. */
  set(kind: string, text: string, parsed: ParsedText<unknown>): void {
    const nodes = parsed.nodes + text.length / CHARACTERS_PER_NODE
    if (this.#nodes + nodes > MAX_NODES) {
      this.#byKind.clear()
      this.#nodes = 0
    }
    this.#nodes += nodes
    const byText = this.#byKind.get(kind) ?? new Map()
    this.#byKind.set(kind, byText.set(text, parsed))
  }
}
