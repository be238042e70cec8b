import prettyBytes from 'pretty-bytes'
import { MAX_LOCK_FILE_LENGTH } from '../admin-api/common.ts'
import { cliUsageError } from '../command-line/command-error.ts'
import { readFileOrStdin } from '../command-line/text-files.ts'
import { decodeTerraformFileOrProblem } from '../terraform/hcl/file-encoding.ts'

/**
 * Reads the files of `--lock-file`, for sending them to the mirror.
 * @throws CommandError (usage)
 */
export async function readLockFileOptions(files: readonly string[]): Promise<string[]> {
  const texts = await Promise.all(files.map(readLockFileOption))
  assertLockFilesFit(files, texts)
  return texts
}

/** @throws CommandError (usage) */
export async function readLockFileOption(file: string): Promise<string> {
  const decoded = decodeTerraformFileOrProblem(await readFileOrStdin(file), 'hcl')
  if ('problem' in decoded) throw cliUsageError(`${file} ${decoded.problem}`)
  return decoded.text
}

/**
 * Applies the mirror's limit here, because the mirror never learns the names of the files.
 * @throws CommandError (usage)
 */
export function assertLockFilesFit(files: readonly string[], texts: readonly string[]): void {
  const index = texts.findIndex((text) => text.length > MAX_LOCK_FILE_LENGTH)
  if (index === -1) return
  const limit = prettyBytes(MAX_LOCK_FILE_LENGTH)
  throw cliUsageError(
    `--lock-file ${files[index]} is larger than ${limit}; check that it is a .terraform.lock.hcl file`,
  )
}
