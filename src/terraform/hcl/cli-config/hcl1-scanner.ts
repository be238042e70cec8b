import { HclFileError } from '../hcl-file-error.ts'
import type { Hcl1Literal } from './hcl1-tree.ts'

const PUNCTUATION = ['{', '}', '[', ']', ',', '=', ':'] as const
type Punctuation = (typeof PUNCTUATION)[number]

export interface Hcl1Token {
  readonly kind: Punctuation | 'name' | 'heredoc' | 'null' | 'end' | 'illegal' | Hcl1Literal['kind']
  readonly text: string
  readonly line: number
}

const SPACE = /[ \t\r\n]*/y
/** Clients treat a single slash as a faulty comment, and read on after it. */
const COMMENT = /(?:#|\/\/)[^\n]*|\/\*.*?(?:\*\/|(?<open>$))|(?<slash>\/)/sy
const NAME = /[\p{L}_][\p{L}\p{Nd}_.-]*/uy
const NUMBER = /-?0[xX][\da-fA-F]+|(?<float>-?\d+(?:\.\d*(?:[eE][+-]?\d*)?|[eE][+-]?\d*)|\.\d+(?:[eE][+-]?\d*)?)|-?\d+/y
const HEREDOC = /<<-?(?<anchor>[\p{L}\p{Nd}_]+)\n(?<text>(?:[^\n]*\n)*?)(?:[^\S\n]*\k<anchor>\n|(?<open>[^\n]*$))/uy
const BROKEN_HEREDOC = /<(?:<-?[\p{L}\p{Nd}_]*)?./suy
const HEX = String.raw`x[\da-fA-F]{2}|u[\da-fA-F]{4}|U[\da-fA-F]{8}`
const ESCAPE = new RegExp(String.raw`\\(?:(?<plain>[abfnrtv\\"])|(?<octal>[0-7]{3})|(?<hex>${HEX}))`, 'y')
const PLAIN: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  '\\': '\\',
  '"': '"',
}

/** Splits a file into tokens as clients do, in the native syntax or in JSON. */
export class Hcl1Scanner {
  /** The last fault so far. Clients read on after some faults, and report the last one. */
  fault: HclFileError | undefined
  readonly #text: string
  readonly #isJson: boolean
  #offset = 0
  #line = 1

  constructor(text: string, { isJson }: { isJson: boolean }) {
    this.#text = text
    this.#isJson = isJson
  }

  next(): Hcl1Token {
    this.#take(SPACE)
    while (!this.#isJson && this.#skipComment()) this.#take(SPACE)
    const line = this.#line
    const { kind, text } = this.#readToken(line)
    return { kind, text, line }
  }

  #readToken(line: number): Omit<Hcl1Token, 'line'> {
    const character = this.#text[this.#offset]
    if (character === undefined) return { kind: 'end', text: '' }
    if (character === '"') return { kind: 'text', text: this.#readText() }
    const mark = PUNCTUATION.find((each) => each === character)
    if (mark !== undefined && mark !== (this.#isJson ? '=' : ':')) {
      this.#advance(1)
      return { kind: mark, text: mark }
    }
    const name = this.#take(NAME)?.[0]
    if (name !== undefined) return this.#classifyName(name, line)
    const number = this.#take(NUMBER)
    if (number !== undefined) return { kind: number.groups?.float === undefined ? 'integer' : 'float', text: number[0] }
    if (character === '<' && !this.#isJson) return { kind: 'heredoc', text: this.#readHeredoc() }
    this.#advance(String.fromCodePoint(this.#text.codePointAt(this.#offset) ?? 0).length)
    return this.#illegalToken(character, line)
  }

  #classifyName(name: string, line: number): Omit<Hcl1Token, 'line'> {
    if (name === 'true' || name === 'false') return { kind: 'boolean', text: name }
    if (!this.#isJson) return { kind: 'name', text: name }
    return name === 'null' ? { kind: 'null', text: '' } : this.#illegalToken(name, line)
  }

  #illegalToken(text: string, line: number): Omit<Hcl1Token, 'line'> {
    // Operators are tokens that the parser rejects.
    if (text !== '-' && text !== '.') this.#report(`illegal character ${JSON.stringify(text)}`, line)
    return { kind: 'illegal', text }
  }

  #skipComment(): boolean {
    const line = this.#line
    const comment = this.#take(COMMENT)
    if (comment?.groups?.open !== undefined) this.#report(`the comment of line ${line} does not end`, this.#line)
    if (comment?.groups?.slash !== undefined) this.#report('a comment begins with //, /* or #, not with /', line)
    return comment !== undefined
  }

  #readHeredoc(): string {
    const line = this.#line
    const groups = this.#take(HEREDOC)?.groups
    if (groups === undefined) {
      this.#take(BROKEN_HEREDOC)
      this.#report('expected a name and the end of the line after <<', line)
      return ''
    }
    const { text = '', open } = groups
    if (open !== undefined) this.#report(`the heredoc of line ${line} does not end`, this.#line)
    return text
  }

  /** In the native syntax, `${…}` may contain quotes and line breaks, and is not evaluated. */
  #readText(): string {
    let text = ''
    let depth = 0
    for (this.#advance(1); ; ) {
      const character = this.#text[this.#offset]
      if (character === undefined || (character === '\n' && depth === 0)) {
        this.#report('this string does not end on its line: is a quote missing?', this.#line)
        return text
      }
      if (character === '"' && depth === 0) {
        this.#advance(1)
        return text
      }
      if (character === '\\') {
        text += this.#readEscape()
        continue
      }
      if (!this.#isJson) {
        if (character === '{' && (depth > 0 || this.#text[this.#offset - 1] === '$')) depth++
        else if (character === '}' && depth > 0) depth--
      }
      text += character
      this.#advance(1)
    }
  }

  #readEscape(): string {
    const groups = this.#take(ESCAPE)?.groups
    if (groups === undefined) {
      const written = this.#text.slice(this.#offset, this.#offset + 2)
      this.#report(`unknown escape ${written}: write each backslash as \\\\`, this.#line)
      this.#advance(1)
      return ''
    }
    const { plain, octal, hex = '' } = groups
    if (plain !== undefined) return PLAIN[plain] ?? ''
    const code = octal === undefined ? Number.parseInt(hex.slice(1), 16) : Number.parseInt(octal, 8)
    return code <= 0x10ffff ? String.fromCodePoint(code) : ''
  }

  #take(pattern: RegExp): RegExpExecArray | undefined {
    pattern.lastIndex = this.#offset
    const match = pattern.exec(this.#text) ?? undefined
    if (match !== undefined) this.#advance(match[0].length)
    return match
  }

  #advance(length: number): void {
    const end = this.#offset + length
    for (; this.#offset < end; this.#offset++) {
      const character = this.#text[this.#offset]
      if (character === '\n') this.#line++
      // The replacement character marks invalid UTF-8, which clients reject even in comments.
      else if (character === '\ufffd') this.#report('invalid character: save the file as UTF-8', this.#line)
    }
  }

  #report(reason: string, line: number): void {
    this.fault = new HclFileError(reason, line)
  }
}
