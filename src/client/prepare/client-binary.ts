import { open } from 'node:fs/promises'

/** Go's linker writes this marker before the build information, whose first line names the main package. */
const BUILD_INFO = Buffer.from('3077af0c9274080241e1c107e6d618e6', 'hex')
const CLIENT_PACKAGE = /^path\tgithub\.com\/(?:hashicorp\/terraform|opentofu\/opentofu\/cmd\/tofu)\n/
const CHUNK_BYTES = 1024 * 1024
/** Holds the marker and that line. */
const OVERLAP_BYTES = 128

/**
 * Reads the Go build information, because neither a file's name nor its output is proof. The file is not run.
 * @throws plain system errors
 */
export async function isTerraformOrTofuBinary(path: string): Promise<boolean> {
  await using file = await open(path)
  const buffer = Buffer.alloc(CHUNK_BYTES + OVERLAP_BYTES)
  const read = async (position: number, length = buffer.length): Promise<Buffer> =>
    buffer.subarray(0, (await file.read(buffer, 0, length, position)).bytesRead)
  // A script may have the client appended to it.
  if ((await read(0, 2)).toString() === '#!') return false
  // The information is near the end.
  for (let end = (await file.stat()).size; end > 0; end -= CHUNK_BYTES) {
    const chunk = await read(Math.max(0, end - CHUNK_BYTES))
    const index = chunk.lastIndexOf(BUILD_INFO)
    if (index >= 0)
      return CLIENT_PACKAGE.test(chunk.toString('latin1', index + BUILD_INFO.length, index + OVERLAP_BYTES))
  }
  return false
}
