import { stripVTControlCharacters, styleText } from 'node:util'

/** Where the demo writes, and what that output can display. */
export interface DemoScreenOptions {
  readonly write: (text: string) => void
  readonly colors: boolean
  /** If false, lines and symbols are drawn in ASCII. */
  readonly unicode: boolean
  /** If false, diagrams are omitted. */
  readonly pictures: boolean
}

/** The width at which the value of a fact is wrapped. */
const FACT_WIDTH = 88

const ASCII: Readonly<Record<string, string>> = {
  '─': '-',
  '│': '|',
  '▶': '>',
  '◀': '<',
  '▼': 'v',
  '▲': '^',
  '✔': 'ok:',
  '✘': 'FAILED:',
  '·': '-',
  '…': '...',
}

/** Prints the demo's output line by line, and records every line with its colors. */
export class DemoScreen {
  /** Every line so far, with ANSI colors and box characters. */
  readonly lines: string[] = []
  readonly #options: DemoScreenOptions

  constructor(options: DemoScreenOptions) {
    this.#options = options
  }

  print(text = ''): void {
    this.#line(text)
  }

  heading(text: string): void {
    this.#line('')
    this.#line(styleText(['bold', 'cyan'], `─── ${text} ${'─'.repeat(Math.max(3, 95 - text.length))}`, FORCE))
  }

  /** A command as a user would type it. */
  command(text: string): void {
    this.#line(`  ${styleText('dim', '$', FORCE)} ${styleText('bold', text, FORCE)}`)
  }

  /** A program's output. */
  output(lines: readonly string[]): void {
    for (const line of lines) this.#line(`    ${styleText('dim', line, FORCE)}`)
  }

  /** Prints facts under one label, each on its own line. Long facts are wrapped. */
  facts(name: string, facts: readonly string[]): void {
    const lines = facts.flatMap((fact) => wrap(fact, FACT_WIDTH))
    lines.forEach((line, index) => {
      this.#line(`  ${styleText('yellow', (index === 0 ? name : '').padEnd(9), FORCE)} ${line}`)
    })
  }

  /** Shows whether the mirror passed a check. */
  checkResult(passed: boolean, text: string): void {
    this.#line(`  ${passed ? styleText('green', `✔ ${text}`, FORCE) : styleText('red', `✘ ${text}`, FORCE)}`)
  }

  /** A drawing with box characters. */
  picture(lines: readonly string[]): void {
    if (!this.#options.pictures) return
    this.#line('')
    for (const line of lines) this.#line(`  ${styleText('cyan', line, FORCE)}`)
    this.#line('')
  }

  #line(styled: string): void {
    this.lines.push(styled)
    const { colors, unicode, write } = this.#options
    const text = colors ? styled : stripVTControlCharacters(styled)
    write(`${unicode ? text : toAscii(text)}\n`)
  }
}

/** Breaks between words, and keeps the indentation; breaks words that are longer than a line. */
function wrap(text: string, width: number): string[] {
  const indent = /^ */.exec(text)?.[0] ?? ''
  const lines: string[] = []
  const chunkPattern = new RegExp(`.{1,${width - indent.length}}`, 'g')
  for (const word of text
    .trimStart()
    .split(' ')
    .flatMap((word) => word.match(chunkPattern) ?? [])) {
    const last = lines.at(-1)
    if (last === undefined || last.length + 1 + word.length > width) lines.push(indent + word)
    else lines[lines.length - 1] = `${last} ${word}`
  }
  return lines
}

/** Always apply styles. A screen without colors strips them later. */
const FORCE = { validateStream: false } as const

function toAscii(text: string): string {
  return text.replaceAll(/[^\p{ASCII}]/gu, (character) => ASCII[character] ?? (/[┌-╿]/.test(character) ? '+' : '?'))
}

/** Whether the locale of an environment can show more than ASCII. */
export function supportsUnicode(env: NodeJS.ProcessEnv): boolean {
  const locale = [env.LC_ALL, env.LC_CTYPE, env.LANG].find((value) => value !== undefined && value !== '')
  return /utf-?8/i.test(locale ?? '')
}

/** True on a terminal that supports colors, unless NO_COLOR is set. */
export function shouldUseColors(env: NodeJS.ProcessEnv, isTerminal: boolean): boolean {
  return isTerminal && (env.NO_COLOR ?? '') === '' && env.TERM !== 'dumb'
}
