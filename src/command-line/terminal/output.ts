import { styleText } from 'node:util'
import { CommandError } from '../command-error.ts'
import { formatTerminalJson, formatTerminalLines, type TerminalLines } from './sanitize.ts'

const NOTICE_AFTER_MS = 5_000

/** The highlighted parts of a command's output: status markers at the start of a line, and table headers. */
const STYLES = [
  { pattern: /^(?:WRONG|!|failed|refused|notPublished)(?= )/gm, style: 'red' },
  { pattern: /^warning(?= )/gm, style: 'yellow' },
  { pattern: /^ok(?= )/gm, style: 'green' },
  { pattern: /^[A-Z]+(?: [A-Z]+)*(?: {2,}[A-Z]+(?: [A-Z]+)*)+$/gm, style: 'bold' },
] as const

/**
 * Writes lines to standard output and waits for the write to finish.
 * @throws CommandError with exit code 0 if the pipe was closed (`| head`), or 1 for any other write error
 */
export function print(lines: TerminalLines): Promise<void> {
  return printRaw(colorize(formatTerminalLines(lines)))
}

/** Writes a value to standard output as one line of JSON. Waits and throws like {@link print}. */
export function printJson(value: unknown): Promise<void> {
  return printRaw(`${formatTerminalJson(value)}\n`)
}

/** Prints a message for people on standard error; each line begins with the program's name. */
export function printNotice(lines: TerminalLines): void {
  process.stderr.write(formatTerminalLines(lines, 'terramirror: '))
}

/** Writes text that is already safe to display. Waits and throws like {@link print}. */
export function printRaw(text: string): Promise<void> {
  return new Promise((resolve, reject) => {
    process.stdout.write(text, (error) => {
      if (error === undefined || error === null) return resolve()
      const { code } = error as NodeJS.ErrnoException
      const isPipeClosed = code === 'EPIPE' || code === 'ERR_STREAM_DESTROYED'
      const message = isPipeClosed ? 'the output pipe was closed' : `cannot write the output (${code ?? error.message})`
      reject(new CommandError(message, { exitCode: isPipeClosed ? 0 : 1, cause: error }))
    })
  })
}

/** Colors the text if standard output is a color terminal and `NO_COLOR` is not set. */
function colorize(text: string): string {
  const { stdout } = process
  return STYLES.reduce(
    (colored, { pattern, style }) => colored.replace(pattern, (mark) => styleText(style, mark, { stream: stdout })),
    text,
  )
}

/** Awaits `work`, and tells the user what the command is waiting for if that takes long. */
export async function withWaitNotice<T>(text: string, work: Promise<T>): Promise<T> {
  using _notice = setTimeout(printNotice, NOTICE_AFTER_MS, text)
  return await work
}
