import { stat } from 'node:fs/promises'
import { writeFileConcurrencySafe } from './shared-file.ts'

/** Replaces the text of a lock file, and keeps its mode. Throws plain system errors. */
export async function rewriteLockFile(file: string, text: string): Promise<void> {
  await writeFileConcurrencySafe(file, text, (await stat(file)).mode)
}
