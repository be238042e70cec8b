import { styleText } from 'node:util'
import { isMirrorError } from '../base/errors.ts'
import { applySourceMapsToStackTrace } from '../base/runtime/source-stack.ts'
import { CommandError } from './command-error.ts'
import { sanitizeForTerminal } from './terminal/sanitize.ts'

/** Prints the message of our own errors, and the stack of any other error. */
export function printCommandFailure(cause: unknown): void {
  const { syscall, code } = (cause ?? {}) as NodeJS.ErrnoException
  const isDeleted = syscall === 'uv_cwd' && code === 'ENOENT'
  const error = isDeleted ? new CommandError('the current directory no longer exists; change to another one') : cause
  const isOurs = isMirrorError(error) || error instanceof CommandError
  const lines = (isOurs ? error.message : describeBug(error)).split('\n').map(sanitizeForTerminal)
  const name = styleText('red', 'terramirror:', { stream: process.stderr })
  // A line of indented options gets no prefix, so that it can be pasted.
  process.stderr.write(lines.map((line) => (line.startsWith('  --') ? `${line}\n` : `${name} ${line}\n`)).join(''))
}

function describeBug(error: unknown): string {
  return error instanceof Error ? applySourceMapsToStackTrace(error.stack ?? error.message) : String(error)
}
