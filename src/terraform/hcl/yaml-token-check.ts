import { CST, type Parser } from 'yaml'

/** After these, a key may begin on the same line. */
const BEFORE_KEY = ['seq-item-ind', 'explicit-key-ind']
/** Clients reject most control characters. They take a lone CR, NEL, LS and PS for line breaks, unlike the library. */
const UNSUPPORTED_CHARACTER = /[^\P{Cc}\t\r\n]|\r(?!\n)|[\u2028\u2029\ufffe\uffff]/u
/** An escaped slash, or half of a surrogate pair. */
const UNSUPPORTED_ESCAPE = /\\(?:\/|(?:u|U0000)[dD][89a-fA-F])/

export function hasUnsupportedCharacter(text: string): boolean {
  return UNSUPPORTED_CHARACTER.test(text)
}

/** Follows the tokens of a text, and finds those that the standard allows, but clients reject or read differently. */
export class YamlTokenChecker {
  readonly #parser: Parser
  /** The type of the last token other than white space. */
  #previous: string | null = null
  /** The spaces of the current line; undefined once it has anything else. */
  #column: number | undefined = 0
  /** The header of the block scalar whose text comes next. */
  #header: string | undefined
  #flowDepth = 0
  /** True directly after the colon of an unquoted key. */
  #followsPlainKey = false

  constructor(parser: Parser) {
    this.#parser = parser
  }

  /** Call it for each token of the lexer, before the parser gets that token. */
  accepts(source: string): boolean {
    if (this.#previous === 'scalar') return this.#acceptsScalar(source)
    const type = CST.tokenType(source)
    // In `[a:, b]` and `{a:[b]}`, clients take the colon for a part of the text.
    if (this.#followsPlainKey && type !== 'space' && type !== 'newline') return false
    this.#followsPlainKey = type === 'map-value-ind' && this.#previous === 'plain'
    if (type === 'space') return this.#acceptsSpace(source)
    if (type === 'doc-mode' || type === 'byte-order-mark') return true
    this.#column = type === 'newline' ? 0 : undefined
    if (type !== 'newline') this.#previous = type
    if (type === 'block-scalar-header') this.#header = source
    if (type === 'flow-map-start' || type === 'flow-seq-start') this.#flowDepth += 1
    if (type === 'flow-map-end' || type === 'flow-seq-end') this.#flowDepth -= 1
    return isSpelledAsInClients(type, source)
  }

  #acceptsScalar(source: string): boolean {
    const header = this.#header
    this.#header = undefined
    this.#previous = header === undefined ? 'plain' : null
    this.#column = header === undefined ? undefined : 0
    if (header === undefined) return this.#flowDepth === 0 || !/^:|\?/.test(source)
    // Unless the header states the indentation, a tab at the start counts as indentation.
    return /\d/.test(header) || !/^[ \r\n]*\t/.test(source)
  }

  #acceptsSpace(source: string): boolean {
    const tab = source.indexOf('\t')
    const column = this.#column
    if (column !== undefined) this.#column = column + source.length
    if (tab < 0) return true
    if (column === undefined) return this.#flowDepth > 0 || !BEFORE_KEY.includes(this.#previous ?? '')
    if (this.#previous !== 'plain') return this.#flowDepth > 0
    // An unquoted text may continue here, so a tab is allowed once the line is indented enough.
    const block = this.#parser.stack.findLast(({ type }) => type === 'block-map' || type === 'block-seq')
    return block === undefined || !('indent' in block) || column + tab > block.indent
  }
}

function isSpelledAsInClients(type: CST.TokenType | null, source: string): boolean {
  if (type === 'anchor' || type === 'alias') return /^.[\w-]+$/.test(source)
  if (type === 'directive-line') return /^%(?:YAML[ \t]+1\.1$|TAG[ \t])/.test(source)
  if (type === 'double-quoted-scalar') return !UNSUPPORTED_ESCAPE.test(source.replaceAll('\\\\', ''))
  return true
}
