import { createReadStream } from 'node:fs'
import { lstat, rm } from 'node:fs/promises'
import { buffer } from 'node:stream/consumers'
import { writeAtomically } from './replace-file.ts'

/** Enough for a file type's signature, and for `records/` at the start of an export. */
const COMPARED_BYTES = 8

/**
 * Like `writeAtomically`, among a user's files, where `FILE.partial` may belong to another program. The next write
 * cleans up after a killed one.
 * @throws plain system errors, and any error of `content`
 */
export async function writeUserFileAtomically(
  path: string,
  content: string | AsyncIterable<Uint8Array>,
  options: { mode?: number } = {},
): Promise<void> {
  await writeAtomically(path, content, { ...options, partial: `${path}.terramirror.partial` })
  await removeFormerPartial(path).catch(() => undefined)
}

/** Earlier releases wrote to `FILE.partial`. What they left begins like the finished file. */
async function removeFormerPartial(path: string): Promise<void> {
  const partial = `${path}.partial`
  if (!(await lstat(partial)).isFile()) return
  const [left, finished] = await Promise.all([readStart(partial), readStart(path)])
  if (left.length > 0 && left.equals(finished.subarray(0, left.length))) await rm(partial)
}

function readStart(file: string): Promise<Buffer> {
  return buffer(createReadStream(file, { end: COMPARED_BYTES - 1 }))
}
