const STRING = /"""(?:\\.|[^\\])*?(?:"{3,5}|\\?$)|'''.*?(?:'{3,5}|$)|"(?:\\.|[^"\\\n])*"?|'[^'\n]*'?/s
const TOKEN = new RegExp(`${STRING.source}|#[^\\n]*|[\\n=,{}[\\]]|[^\\s=,{}[\\]#"']+`, 'gs')
const PUNCTUATION: ReadonlySet<string> = new Set('\n=,{}[]')
/** Bounds the work for each value. */
const MAX_KEY_PARTS = 8

export interface TomlValue {
  /** The same for a table, an inline table and a dotted key. The items of an array share its key. */
  readonly key: readonly string[]
  /** Without quotes. Escape sequences stay as they are. */
  readonly text: string
  readonly line: number
}

/** The scalar values of a TOML file, in order. It does not validate the file, and never throws. */
export function* readTomlValues(content: string): Generator<TomlValue> {
  const position = new TomlPosition()
  let line = 1
  for (const [token] of content.matchAll(TOKEN)) {
    if (PUNCTUATION.has(token)) position.applyPunctuation(token)
    else if (!token.startsWith('#')) {
      if (position.isValue) yield { key: position.key, text: unquote(token), line }
      else position.extendKey(token)
    }
    line += token.split('\n').length - 1
  }
}

/** Tracks the current key, and whether the next string or bare word is a value or a part of that key. */
class TomlPosition {
  key: readonly string[] = []
  isValue = false
  /** The key of the last `[table]` header. */
  #table: readonly string[] = []
  /** The enclosing arrays and inline tables, innermost last. */
  readonly #open: { key: readonly string[]; isArray: boolean }[] = []

  applyPunctuation(token: string): void {
    if (token === '=') this.isValue = true
    else if (token === ',' || token === '\n') this.#endEntry()
    // Outside a value, brackets enclose a table header.
    else if (token === '[' && !this.isValue) this.key = []
    else if (token === ']' && !this.isValue) this.#table = this.key
    else if (token === '[' || token === '{') {
      this.isValue = token === '['
      this.#open.push({ key: this.key, isArray: this.isValue })
    } else this.isValue = this.#open.pop() !== undefined
  }

  /** Dots separate the parts of a key, except in quotes. */
  extendKey(token: string): void {
    const text = unquote(token)
    this.key = this.key.concat(text === token ? text.split('.').filter(Boolean) : text).slice(0, MAX_KEY_PARTS)
  }

  #endEntry(): void {
    const enclosing = this.#open.at(-1)
    this.key = enclosing?.key ?? this.#table
    this.isValue = enclosing?.isArray ?? false
  }
}

function unquote(token: string): string {
  return token.replace(/^["']{1,3}|["']{1,3}$/g, '')
}
