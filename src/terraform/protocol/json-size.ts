/** What parsing a JSON text would build. */
export interface JsonSize {
  /** Where the first object or list ends; the whole length if it does not. */
  readonly end: number
  readonly depth: number
  /** An upper bound. A parsed value takes about 60 bytes, however short its text is. */
  readonly values: number
}

export const [CHAR_QUOTE, CHAR_COMMA, CHAR_BACKSLASH] = [0x22, 0x2c, 0x5c]
export const [CHAR_OPEN_BRACKET, CHAR_CLOSE_BRACKET, CHAR_OPEN_BRACE, CHAR_CLOSE_BRACE] = [0x5b, 0x5d, 0x7b, 0x7d]

/** Measures the first object or list of a text, without parsing or validating it. */
export function measureJson(text: string): JsonSize {
  let [level, depth, values] = [0, 0, 1]
  let inString = false
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (inString) {
      if (code === CHAR_BACKSLASH) at++
      else if (code === CHAR_QUOTE) inString = false
    } else if (code === CHAR_QUOTE) inString = true
    else if (code === CHAR_COMMA) values++
    else if (code === CHAR_OPEN_BRACKET || code === CHAR_OPEN_BRACE) {
      values++
      depth = Math.max(depth, ++level)
    } else if ((code === CHAR_CLOSE_BRACKET || code === CHAR_CLOSE_BRACE) && --level <= 0)
      return { end: at + 1, depth, values }
  }
  return { end: text.length, depth, values }
}
