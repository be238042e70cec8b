import { randomUUID } from 'node:crypto'
import { readdir, rm, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { writeAtomically } from '../base/files/replace-file.ts'
import { isRandomUuid } from '../base/random-uuid.ts'

const PARTIAL = /^\.terramirror-(.+)\.partial$/
/** Longer than a download may be idle. */
const ABANDONED_MS = 3_600_000

/**
 * Like `writeAtomically`, for a file that other processes may also be writing. Removes the partial files that killed
 * processes left in its directory.
 * @throws plain system errors, and any error of `content`
 */
export async function writeFileConcurrencySafe(
  path: string,
  content: string | AsyncIterable<Uint8Array>,
  mode: number,
): Promise<void> {
  const directory = dirname(path)
  for (const name of await readdir(directory)) {
    const [, id = ''] = PARTIAL.exec(name) ?? []
    if (isRandomUuid(id)) await removeIfAbandoned(join(directory, name)).catch(() => undefined)
  }
  await writeAtomically(path, content, { mode, partial: join(directory, `.terramirror-${randomUUID()}.partial`) })
}

async function removeIfAbandoned(path: string): Promise<void> {
  if (Date.now() - (await stat(path)).mtimeMs > ABANDONED_MS) await rm(path)
}
