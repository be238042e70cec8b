import { styleText } from 'node:util'
import { isMirrorError } from '../base/errors.ts'
import { nameSources } from '../base/runtime/source-stack.ts'
import { CommandError } from './command-error.ts'
import { printable } from './terminal/printable.ts'

/** Prints why a command failed. Our own errors say all in their message, and any other gets its stack. */
export function reportFailure(error: unknown): void {
  const isOurs = isMirrorError(error) || error instanceof CommandError
  const lines = isOurs
    ? printable(error.message).split('\n')
    : [error instanceof Error ? nameSources(error.stack ?? error.message) : String(error)]
  const name = styleText('red', 'terramirror:', { stream: process.stderr })
  // A line of indented options is there to be pasted.
  process.stderr.write(lines.map((line) => (line.startsWith('  --') ? `${line}\n` : `${name} ${line}\n`)).join(''))
}
