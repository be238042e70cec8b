import { readFile } from 'node:fs/promises'
import { buffer } from 'node:stream/consumers'
import { decodeTextFileOrProblem } from '../base/files/text-file.ts'
import { cliUsageError } from './command-error.ts'

export function collectRepeatedOption(value: string, previous: readonly string[]): readonly string[] {
  return [...previous, value]
}

/**
 * The text of a file that an option names; `-` is standard input.
 * @throws CommandError (usage)
 */
export async function readTextFileOrStdin(file: string): Promise<string> {
  return decodeTextFile(await readFileOrStdin(file), file)
}

/** @throws CommandError (usage) */
export function readFileOrStdin(file: string): Promise<Buffer> {
  return (file === '-' ? buffer(process.stdin) : readFile(file)).catch((error: NodeJS.ErrnoException) => {
    throw cliUsageError(`${file} cannot be read (${error.code ?? 'unknown error'})`)
  })
}

/** @throws CommandError (usage) if the file is not text */
export function decodeTextFile(bytes: Uint8Array, file: string): string {
  const decoded = decodeTextFileOrProblem(bytes)
  if ('problem' in decoded) throw cliUsageError(`${file} ${decoded.problem}`)
  return decoded.text
}
