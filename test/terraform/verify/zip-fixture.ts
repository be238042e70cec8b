import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { type Options, ZipFile } from 'yazl'

/** A directory for the files of one test. Disposing deletes it. */
export interface ScratchDirectory extends AsyncDisposable {
  readonly path: string
  /** Returns the path of the file. */
  write(name: string, bytes: Buffer): Promise<string>
}

export async function createScratchDirectory(): Promise<ScratchDirectory> {
  const path = await mkdtemp(join(tmpdir(), 'terramirror-zip-'))
  return {
    path,
    async write(name, bytes) {
      await writeFile(join(path, name), bytes)
      return join(path, name)
    },
    [Symbol.asyncDispose]: () => rm(path, { recursive: true, force: true }),
  }
}

/** A zip of these entries in this order; a name that ends in `/` is a directory. */
export async function makeZip(
  entries: readonly (readonly [name: string, content: string])[],
  options: Partial<Options> & { readonly streamed?: boolean } = {},
): Promise<Buffer> {
  const { streamed = false, ...entryOptions } = options
  const zip = new ZipFile()
  for (const [name, content] of entries) {
    if (name.endsWith('/')) zip.addEmptyDirectory(name)
    // Of unknown size beforehand, so that a data descriptor follows the data.
    else if (streamed) zip.addReadStream(Readable.from([Buffer.from(content)]), name, entryOptions)
    else zip.addBuffer(Buffer.from(content), name, entryOptions)
  }
  zip.end({ forceZip64Format: entryOptions.forceZip64Format ?? false, comment: '' })
  return buffer(zip.outputStream)
}

/** Returns a copy. `from` and `to` must have the same length. */
export function replaceAllBytes(bytes: Buffer, from: Buffer, to: Buffer): Buffer {
  const patched = Buffer.from(bytes)
  for (let at = patched.indexOf(from); at >= 0; at = patched.indexOf(from, at + 1)) to.copy(patched, at)
  return patched
}
