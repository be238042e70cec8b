import { HclFileError } from './hcl-file-error.ts'

const NAME = /[\p{ID_Start}_][\p{ID_Continue}-]*/uy

/** A position in a text of the native syntax. */
export class HclCursor {
  readonly text: string
  offset = 0
  /** True inside parentheses and brackets, where newlines are ignored. */
  skipsNewlines = false
  #line = 1
  #nextNewline: number

  constructor(text: string) {
    this.text = text
    this.#nextNewline = text.indexOf('\n')
  }

  /** From 1. */
  get line(): number {
    while (this.#nextNewline >= 0 && this.#nextNewline < this.offset) {
      this.#line += 1
      this.#nextNewline = this.text.indexOf('\n', this.#nextNewline + 1)
    }
    return this.#line
  }

  /** Skips spaces and comments, and returns the next character without consuming it: empty at the end of the text. */
  peek(skipsNewlines = this.skipsNewlines): string {
    const { text } = this
    for (;;) {
      const next = text.charAt(this.offset)
      if (next === ' ' || next === '\t' || (next === '\n' && skipsNewlines)) this.offset += 1
      else if (next === '\r' && text[this.offset + 1] === '\n') this.offset += 1
      else if (next === '#' || (next === '/' && text[this.offset + 1] === '/')) {
        const end = text.indexOf('\n', this.offset)
        this.offset = end < 0 ? text.length : end
      } else if (next === '/' && text[this.offset + 1] === '*') {
        const end = text.indexOf('*/', this.offset + 2)
        if (end < 0) throw this.fault('Unterminated comment: there is no */ for it')
        this.offset = end + 2
      } else return next
    }
  }

  /** Consumes `mark` if it comes next. */
  take(mark: string): boolean {
    if (this.peek() !== mark[0] || !this.text.startsWith(mark, this.offset)) return false
    this.offset += mark.length
    return true
  }

  /** @throws HclFileError that begins with `summary`, unless `mark` comes next */
  expect(mark: string, summary: string): void {
    if (!this.take(mark)) throw this.fault(`${summary}: expected ${mark}`)
  }

  /** Consumes the match of a sticky pattern at the current offset. */
  match(pattern: RegExp): string | undefined {
    const start = this.offset
    pattern.lastIndex = start
    if (!pattern.test(this.text)) return undefined
    this.offset = pattern.lastIndex
    return this.text.slice(start, this.offset)
  }

  /** Consumes an identifier if one comes next. */
  name(): string | undefined {
    this.peek()
    return this.match(NAME)
  }

  /** Consumes the identifier `word` if it comes next. */
  keyword(word: string): boolean {
    if (this.peek() !== word[0]) return false
    const start = this.offset
    if (this.name() === word) return true
    this.offset = start
    return false
  }

  /** Calls `read` with `skipsNewlines` changed temporarily. */
  nested<T>(skipsNewlines: boolean, read: () => T): T {
    const outer = this.skipsNewlines
    this.skipsNewlines = skipsNewlines
    const result = read()
    this.skipsNewlines = outer
    return result
  }

  fault(reason: string): HclFileError {
    return new HclFileError(reason, this.line)
  }
}
