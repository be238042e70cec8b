import {
  BACKSLASH,
  CLOSE_ARRAY,
  CLOSE_OBJECT,
  OPEN_ARRAY,
  OPEN_OBJECT,
  QUOTE,
} from '../../terraform/protocol/json-size.ts'

/** Longer than any version, date or URL that is accepted. */
const MAX_STRING_BYTES = 4_096
const LETTER_U = 0x75

/**
 * Reduces streaming JSON to an outline: objects and arrays below `maxDepth` become empty, and very long strings are
 * truncated. Valid JSON stays valid. The omitted parts are not validated.
 */
export class JsonOutline {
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
    if (this.#scratch.length < chunk.length) this.#scratch = Buffer.allocUnsafeSlow(chunk.length)
    const kept = this.#scratch
    let length = 0
    let { depth, characters, isEscaped, hexDigits } = this.#state
    for (let at = 0; at < chunk.length; at++) {
      const byte = chunk[at] ?? 0
      let level = depth
      if (characters < 0) {
        if (byte === QUOTE) characters = 0
        else if (byte === OPEN_ARRAY || byte === OPEN_OBJECT) depth++
        else if (byte === CLOSE_ARRAY || byte === CLOSE_OBJECT) level = --depth
      } else if (isEscaped) {
        isEscaped = false
        hexDigits = byte === LETTER_U ? 4 : 0
      } else if (byte === QUOTE) characters = -1
      else if (hexDigits > 0) hexDigits--
      else {
        characters++
        isEscaped = byte === BACKSLASH
      }
      if (level <= maxDepth && characters <= MAX_STRING_BYTES) kept[length++] = byte
    }
    this.#state = { depth, characters, isEscaped, hexDigits }
    return Buffer.copyBytesFrom(kept, 0, length)
  }
}
