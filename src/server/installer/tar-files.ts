import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import type { TarInputFile } from '../../base/files/tar.ts'

const READ_BYTES = 1024 * 1024

/**
 * The file at `path`, as the entry `name`. It is opened when its content is read.
 * @throws plain system errors
 */
export async function tarEntryFromFile(name: string, path: string, mode = 0o644): Promise<TarInputFile> {
  const content = {
    [Symbol.asyncIterator]: () => createReadStream(path, { highWaterMark: READ_BYTES })[Symbol.asyncIterator](),
  }
  return { name, size: (await stat(path)).size, mode, content }
}

export function tarEntryFromText(name: string, text: string, mode = 0o644): TarInputFile {
  return { name, size: Buffer.byteLength(text), mode, content: [Buffer.from(text)] }
}
