/** What parsing a JSON text would build. */
export interface JsonSize {
  /** Where the first object or list ends; the whole length if it does not. */
  readonly end: number
  readonly depth: number
  /** An upper bound. A parsed value takes about 60 bytes, however short its text is. */
  readonly values: number
}

export const [QUOTE, COMMA, BACKSLASH] = [0x22, 0x2c, 0x5c]
export const [OPEN_ARRAY, CLOSE_ARRAY, OPEN_OBJECT, CLOSE_OBJECT] = [0x5b, 0x5d, 0x7b, 0x7d]

/** Measures the first object or list of a text, without parsing or validating it. */
export function measureJson(text: string): JsonSize {
  let [level, depth, values] = [0, 0, 1]
  let inString = false
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (inString) {
      if (code === BACKSLASH) at++
      else if (code === QUOTE) inString = false
    } else if (code === QUOTE) inString = true
    else if (code === COMMA) values++
    else if (code === OPEN_ARRAY || code === OPEN_OBJECT) {
      values++
      depth = Math.max(depth, ++level)
    } else if ((code === CLOSE_ARRAY || code === CLOSE_OBJECT) && --level <= 0) return { end: at + 1, depth, values }
  }
  return { end: text.length, depth, values }
}
