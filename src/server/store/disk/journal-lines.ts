import type { FileHandle } from 'node:fs/promises'
import { withStorageErrors } from '../../../base/files/storage-error.ts'

const LINE_FEED = 0x0a
export const CHUNK_BYTES = 256 * 1024

/** A complete line of a file. */
export interface Line {
  readonly text: string
  /** The offset after its line feed. */
  readonly end: number
}

/** The offset after the last complete line. */
export async function findEnd(handle: FileHandle): Promise<number> {
  const { size } = await handle.stat()
  const chunk = Buffer.allocUnsafe(CHUNK_BYTES)
  for (let end = size; end > 0; ) {
    const start = Math.max(0, end - CHUNK_BYTES)
    const { bytesRead } = await handle.read(chunk, 0, end - start, start)
    const last = chunk.subarray(0, bytesRead).lastIndexOf(LINE_FEED)
    if (last !== -1) return start + last + 1
    end = start
  }
  return 0
}

/** The lines in the first `size` bytes. */
export async function* readLines(handle: FileHandle, path: string, size: number): AsyncIterable<Line> {
  let rest: Buffer[] = []
  for (let position = 0; position < size; ) {
    const chunk = Buffer.allocUnsafe(Math.min(CHUNK_BYTES, size - position))
    const { bytesRead } = await withStorageErrors('read', path, () => handle.read(chunk, 0, chunk.length, position))
    if (bytesRead === 0) return
    position += bytesRead
    let start = 0
    for (;;) {
      const end = chunk.subarray(0, bytesRead).indexOf(LINE_FEED, start)
      if (end === -1) break
      rest.push(chunk.subarray(start, end))
      yield { text: decode(rest), end: position - bytesRead + end + 1 }
      rest = []
      start = end + 1
    }
    rest.push(chunk.subarray(start, bytesRead))
  }
}

/** Like `readLines`, the last line first. */
export async function* readLinesBackward(handle: FileHandle, path: string, size: number): AsyncIterable<Line> {
  let rest: Buffer[] = []
  /** Undefined until the first line feed: what follows it is not a complete line. */
  let end: number | undefined
  for (let position = size; position > 0; ) {
    const length = Math.min(CHUNK_BYTES, position)
    position -= length
    const buffer = Buffer.allocUnsafe(length)
    const { bytesRead } = await withStorageErrors('read', path, () => handle.read(buffer, 0, length, position))
    // Log rotation has emptied the file.
    if (bytesRead < length) return
    let chunk = buffer
    for (let index = chunk.lastIndexOf(LINE_FEED); index !== -1; index = chunk.lastIndexOf(LINE_FEED)) {
      if (end !== undefined) yield { text: decode([chunk.subarray(index + 1), ...rest]), end }
      rest = []
      end = position + index + 1
      chunk = chunk.subarray(0, index)
    }
    rest.unshift(chunk)
  }
  if (end !== undefined) yield { text: decode(rest), end }
}

function decode(pieces: readonly Buffer[]): string {
  return String(pieces.length === 1 ? pieces[0] : Buffer.concat(pieces))
}
