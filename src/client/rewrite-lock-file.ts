import { randomUUID } from 'node:crypto'
import { stat } from 'node:fs/promises'
import { writeAtomically } from '../base/files/replace-file.ts'

/** Replaces the text of a lock file, and keeps its mode. Throws plain system errors. */
export async function rewriteLockFile(file: string, text: string): Promise<void> {
  await writeAtomically(file, text, { mode: (await stat(file)).mode, partial: `${file}.${randomUUID()}.partial` })
}
