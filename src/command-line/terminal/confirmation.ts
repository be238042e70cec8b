import { createInterface } from 'node:readline/promises'
import { cliUsageError } from '../command-error.ts'
import { sanitizeForTerminal } from './sanitize.ts'

/** @throws CommandError (usage) if there is no terminal */
export function assertCanPrompt(): void {
  if (process.stdin.isTTY && process.stderr.isTTY) return
  throw cliUsageError('cannot ask for confirmation without a terminal; add --yes')
}

/**
 * Asks on the terminal whether to change a mirror; only `y` and `yes` are a yes. It shows the mirror's address, which
 * may come from a forgotten variable.
 */
export async function promptForConfirmation(mirror: string, question: string): Promise<boolean> {
  process.stderr.write(`Mirror: ${sanitizeForTerminal(mirror)}\n`)
  const terminal = createInterface({ input: process.stdin, output: process.stderr })
  try {
    // Ctrl-D and Ctrl-C count as no. They close the terminal, and the prompt never resolves.
    const closed = new Promise<string>((resolve) => terminal.once('close', () => resolve('')))
    const answer = await Promise.race([terminal.question(`${sanitizeForTerminal(question)} [y/N] `), closed])
    return /^y(es)?$/i.test(answer.trim())
  } finally {
    terminal.close()
  }
}
