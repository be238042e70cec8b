import type { ForExpression, HclExpression } from './hcl-body.ts'
import type { HclCursor } from './hcl-cursor.ts'
import { HclFileError } from './hcl-file-error.ts'

/** Passed in, because templates and expressions contain each other. */
export interface HclExpressionReaders {
  readExpression(cursor: HclCursor): HclExpression
  readLoopHead(cursor: HclCursor): Omit<ForExpression, 'value'>
}

/** What ends a template: a quote, the marker line of a heredoc, or the end of the text. */
export type HclTemplateTerminator =
  { readonly end: 'quote' | 'text' } | { readonly end: 'marker'; readonly marker: string }

const QUOTED_TEXT = /[^"\\$%\n]+/y
const LINE_TEXT = /[^$%\n]*\n|[^$%\n]+/y
const REST_OF_LINE = /[^\r\n]*/y
const SIGIL = /\$\$\{|%%\{|[$%](?!\{)/y
const ESCAPE = /\\(?:[nrt"\\]|u[\da-fA-F]{4}|U00(?:0[\da-fA-F]|10)[\da-fA-F]{4})/y
const ESCAPED: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', '"': '"', '\\': '\\' }

/** Reads one string or heredoc. An indented heredoc keeps its indentation, which no source or version depends on. */
export class HclTemplateReader {
  readonly #cursor: HclCursor
  readonly #readers: HclExpressionReaders
  readonly #terminator: HclTemplateTerminator
  readonly #line: number
  /** The last sequence ended with `~}`. */
  #trimsNext = false

  constructor(cursor: HclCursor, readers: HclExpressionReaders, terminator: HclTemplateTerminator) {
    this.#cursor = cursor
    this.#readers = readers
    this.#terminator = terminator
    this.#line = cursor.line
  }

  /** @throws HclFileError */
  read(): HclExpression {
    const { parts } = this.#readUntil([''])
    const [only = ''] = parts
    // A lone interpolation keeps the type of its value.
    return parts.length > 1 ? { kind: 'template', parts } : only
  }

  /** Reads up to one of the directives `ends`; the empty name stands for the end of the template. */
  #readUntil(ends: readonly string[]): { parts: HclExpression[]; end: string } {
    const cursor = this.#cursor
    const parts: HclExpression[] = []
    for (;;) {
      const { text, opener } = this.#readLiteral()
      if (text !== '') parts.push(text)
      if (opener === '${') {
        parts.push(this.#close(() => this.#readers.readExpression(cursor)))
        continue
      }
      const directive = opener === undefined ? '' : (cursor.nested(true, () => cursor.name()) ?? '?')
      if (directive === 'if') parts.push(this.#readIf())
      else if (directive === 'for') parts.push(this.#readFor())
      else if (!ends.includes(directive)) {
        const problem = directive === '' ? `${ends.at(-1)} is missing` : `${directive} is not expected here`
        throw cursor.fault(`Invalid template directive: ${problem}`)
      } else {
        if (directive !== '') this.#close(() => undefined)
        return { parts, end: directive }
      }
    }
  }

  #readIf(): HclExpression {
    const test = this.#close(() => this.#readers.readExpression(this.#cursor))
    const { parts, end } = this.#readUntil(['else', 'endif'])
    const otherwise = end === 'else' ? this.#readUntil(['endif']).parts : []
    return { kind: 'condition', test, yes: { kind: 'template', parts }, no: { kind: 'template', parts: otherwise } }
  }

  #readFor(): HclExpression {
    const head = this.#close(() => this.#readers.readLoopHead(this.#cursor))
    const value: HclExpression = { kind: 'template', parts: this.#readUntil(['endfor']).parts }
    return { kind: 'call', name: 'join', args: ['', { ...head, value }], spreads: false }
  }

  /** Reads the rest of an interpolation or directive. */
  #close<T>(read: () => T): T {
    const cursor = this.#cursor
    return cursor.nested(true, () => {
      const result = read()
      this.#trimsNext = cursor.take('~}')
      if (!this.#trimsNext) cursor.expect('}', 'Extra characters after interpolation expression')
      return result
    })
  }

  /** Reads text, and then the end of the template or the `opener` of a sequence. */
  #readLiteral(): { text: string; opener?: string } {
    const cursor = this.#cursor
    let text = ''
    while (!this.#takeEnd()) {
      const chunk = this.#readChunk()
      if (chunk !== undefined) {
        text += chunk
        continue
      }
      const opener = cursor.text.slice(cursor.offset, cursor.offset + 2)
      if (opener !== '${' && opener !== '%{') throw this.#unterminated()
      const trims = cursor.text[cursor.offset + 2] === '~'
      cursor.offset += trims ? 3 : 2
      return { text: this.#strip(text, trims), opener }
    }
    return { text: this.#strip(text, false) }
  }

  /** Applies the `~` markers around a text. Outside quotes, each of them reaches only one line. */
  #strip(text: string, trimsEnd: boolean): string {
    if (!this.#trimsNext && !trimsEnd) return text
    const lines = this.#terminator.end === 'quote' ? [text] : text.split(/(?<=\n)/)
    if (this.#trimsNext) lines[0] = lines[0]?.trimStart() ?? ''
    if (trimsEnd) lines.push(lines.pop()?.trimEnd() ?? '')
    return lines.join('')
  }

  #readChunk(): string | undefined {
    const cursor = this.#cursor
    const isQuoted = this.#terminator.end === 'quote'
    const plain = cursor.match(isQuoted ? QUOTED_TEXT : LINE_TEXT) ?? cursor.match(SIGIL)?.slice(-2)
    if (plain !== undefined || cursor.text[cursor.offset] !== '\\') return plain
    const sequence = cursor.match(ESCAPE)
    if (sequence === undefined) throw cursor.fault('Invalid escape sequence: write a backslash as \\\\')
    return ESCAPED[sequence.charAt(1)] ?? String.fromCodePoint(Number.parseInt(sequence.slice(2), 16))
  }

  #takeEnd(): boolean {
    const cursor = this.#cursor
    const { text, offset } = cursor
    const terminator = this.#terminator
    if (terminator.end === 'marker') {
      if (text[offset - 1] === '\n' && cursor.match(REST_OF_LINE)?.trim() === terminator.marker) return true
      cursor.offset = offset
      return false
    }
    if (terminator.end === 'text') return offset === text.length
    if (text[offset] !== '"') return false
    cursor.offset += 1
    return true
  }

  #unterminated(): HclFileError {
    if (this.#terminator.end === 'quote')
      return this.#cursor.fault('Invalid multi-line string: it does not end on its line')
    return new HclFileError('Unterminated template string: the end marker of the heredoc is missing', this.#line - 1)
  }
}
