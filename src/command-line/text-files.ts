import { readFile } from 'node:fs/promises'
import { buffer } from 'node:stream/consumers'
import { decodeTextFileOrProblem } from '../base/files/text-file.ts'
import { CommandError, cliUsageError } from './command-error.ts'

export function collectRepeatedOption(value: string, previous: readonly string[]): readonly string[] {
  return [...previous, value]
}

/**
 * The text of a file that an option names; `-` is standard input.
 * @throws CommandError (usage)
 */
export async function readTextFileOrStdin(file: string): Promise<string> {
  try {
    return decodeTextFile(file === '-' ? await buffer(process.stdin) : await readFile(file), file)
  } catch (error) {
    if (error instanceof CommandError) throw error
    throw cliUsageError(`${file} cannot be read (${(error as NodeJS.ErrnoException).code ?? 'unknown error'})`)
  }
}

/** @throws CommandError (usage) if the file is not plain text, such as a web page, UTF-16 or an archive */
export function decodeTextFile(bytes: Uint8Array, file: string): string {
  const decoded = decodeTextFileOrProblem(bytes)
  if ('problem' in decoded) throw cliUsageError(`${file} ${decoded.problem}`)
  return decoded.text
}
