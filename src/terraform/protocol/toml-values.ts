const STRING = /"""(?:\\.|[^\\])*?(?:"{3,5}|\\?$)|'''.*?(?:'{3,5}|$)|"(?:\\.|[^"\\\n])*"?|'[^'\n]*'?/s
const TOKEN = new RegExp(`${STRING.source}|#[^\\n]*|[\\n=,{}[\\]]|[^\\s=,{}[\\]#"']+`, 'gs')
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
  const open: { key: string[]; isArray: boolean }[] = []
  let table: string[] = []
  let key = table
  let isValue = false
  let line = 1
  for (const [token] of content.matchAll(TOKEN)) {
    if (token === '=') isValue = true
    else if (token === ',' || token === '\n') {
      key = open.at(-1)?.key ?? table
      isValue = open.at(-1)?.isArray ?? false
    } else if (token === '[' && !isValue) key = []
    else if (token === ']' && !isValue) table = key
    else if (token === '[' || token === '{') {
      isValue = token === '['
      open.push({ key, isArray: isValue })
    } else if (token === ']' || token === '}') isValue = open.pop() !== undefined
    else if (!token.startsWith('#')) {
      const text = token.replace(/^["']{1,3}|["']{1,3}$/g, '')
      if (isValue) yield { key, text, line }
      else key = key.concat(text === token ? text.split('.').filter(Boolean) : text).slice(0, MAX_KEY_PARTS)
    }
    line += token.split('\n').length - 1
  }
}
