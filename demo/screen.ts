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
/** The width at which a command continues on the next line. */
const COMMAND_WIDTH = 92

const ASCII: Readonly<Record<string, string>> = {
  '─': '-',
  '│': '|',
  '▶': '>',
  '◀': '<',
  '▼': 'v',
  '▲': '^',
  '✔': 'ok:',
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

  /** A command as a user would type it, in parts. It continues on a new line where the next part does not fit. */
  command(parts: readonly string[]): void {
    const lines = fillLines(parts, COMMAND_WIDTH)
    lines.forEach((line, index) => {
      const prompt = index === 0 ? styleText('dim', '$', FORCE) : '   '
      const continuation = index < lines.length - 1 ? ' \\' : ''
      this.#line(`  ${prompt} ${styleText('bold', line + continuation, FORCE)}`)
    })
  }

  /** A program's output. */
  output(lines: readonly string[]): void {
    for (const line of lines) this.#line(`    ${styleText('dim', line, FORCE)}`)
  }

  /** Prints facts under one label, each on its own line. Long facts are wrapped. */
  facts(name: string, facts: readonly string[]): void {
    const lines = facts.flatMap((fact) => fillLines(fact.split(' '), FACT_WIDTH))
    lines.forEach((line, index) => {
      this.#line(`  ${styleText('yellow', (index === 0 ? name : '').padEnd(9), FORCE)} ${line}`)
    })
  }

  /** A result that has passed its checks. */
  result(text: string): void {
    this.#line(`  ${styleText('green', `✔ ${text}`, FORCE)}`)
  }

  /** A drawing with box characters. */
  picture(lines: readonly string[]): void {
    if (!this.#options.pictures) return
    this.#line('')
    for (const line of lines) this.#line(`  ${styleText('cyan', line, FORCE)}`)
  }

  #line(styled: string): void {
    this.lines.push(styled)
    const { colors, unicode, write } = this.#options
    const text = colors ? styled : stripVTControlCharacters(styled)
    write(`${unicode ? text : toAscii(text)}\n`)
  }
}

/** Joins parts with spaces, and starts a new line before a part that would exceed the width. */
function fillLines(parts: readonly string[], width: number): string[] {
  const lines: string[] = []
  for (const part of parts) {
    const last = lines.at(-1)
    if (last === undefined || last.length + 1 + part.length > width) lines.push(part)
    else lines[lines.length - 1] = `${last} ${part}`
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
