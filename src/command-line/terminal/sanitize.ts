/** Control characters, including those for bidirectional text. */
const UNSAFE = /[\p{Cc}\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/gu

/**
 * Replaces the characters that a terminal would interpret, except line feeds. The mirror's responses quote text from
 * origins, such as reasons, key names and source addresses.
 */
export function sanitizeForTerminal(text: string): string {
  return text.replace(UNSAFE, (character) => (character === '\n' ? character : '\ufffd'))
}
