import {
  JSON_BACKSLASH_BYTE,
  JSON_CLOSE_ARRAY_BYTE,
  JSON_CLOSE_OBJECT_BYTE,
  JSON_OPEN_ARRAY_BYTE,
  JSON_OPEN_OBJECT_BYTE,
  JSON_QUOTE_BYTE,
} from '../../../base/json-complexity.ts'

/** Longer than any version, date or URL that is accepted. */
const MAX_STRING_BYTES = 4_096
const LETTER_U = 0x75
/** `getDepthChange` for every byte. A lookup is faster than its comparisons. */
const DEPTH_CHANGES = Int8Array.from({ length: 256 }, (_, byte) => getDepthChange(byte))

/**
 * Reduces streaming JSON to an outline: objects and arrays below `maxDepth` become empty, and very long strings are
 * truncated. Valid JSON stays valid. The omitted parts are not validated.
 */
export class JsonDepthPruner {
  readonly #maxDepth: number
  /** `characters` counts those of the current string, and is negative outside of strings. An escape counts as one. */
  #state = { depth: 0, characters: -1, isEscaped: false, hexDigits: 0 }
  #scratch = Buffer.alloc(0)

  constructor(maxDepth: number) {
    this.#maxDepth = maxDepth
  }

  /** Returns the bytes of the next chunk that are kept. */
  filter(chunk: Uint8Array): Buffer {
    const maxDepth = this.#maxDepth
    const kept = this.#getScratch(chunk.length)
    let length = 0
    // The loop is measurably faster with its state in local variables.
    let { depth, characters, isEscaped, hexDigits } = this.#state
    for (let at = 0; at < chunk.length; at++) {
      const byte = chunk[at] ?? 0
      let level = depth
      if (characters < 0) {
        if (byte === JSON_QUOTE_BYTE) characters = 0
        depth += DEPTH_CHANGES[byte] ?? 0
        // Brackets belong to the outer level, so that a pruned value keeps both of them.
        level = Math.min(level, depth)
      } else if (isEscaped) {
        isEscaped = false
        hexDigits = countHexDigitsAfter(byte)
      } else if (byte === JSON_QUOTE_BYTE) characters = -1
      else if (hexDigits > 0) hexDigits--
      else {
        characters++
        isEscaped = byte === JSON_BACKSLASH_BYTE
      }
      if (level <= maxDepth && characters <= MAX_STRING_BYTES) kept[length++] = byte
    }
    this.#state = { depth, characters, isEscaped, hexDigits }
    return Buffer.copyBytesFrom(kept, 0, length)
  }

  #getScratch(minBytes: number): Buffer {
    if (this.#scratch.length < minBytes) this.#scratch = Buffer.allocUnsafeSlow(minBytes)
    return this.#scratch
  }
}

/** How a byte outside of a string changes the nesting depth. */
function getDepthChange(byte: number): number {
  if (byte === JSON_OPEN_ARRAY_BYTE || byte === JSON_OPEN_OBJECT_BYTE) return 1
  return byte === JSON_CLOSE_ARRAY_BYTE || byte === JSON_CLOSE_OBJECT_BYTE ? -1 : 0
}

/** `escapeLetter` is the byte after a backslash. */
function countHexDigitsAfter(escapeLetter: number): number {
  return escapeLetter === LETTER_U ? 4 : 0
}
