import { posix } from 'node:path'
import { text } from 'node:stream/consumers'
import { withEventLoopYields } from '../../base/concurrency/event-loop.ts'
import type { TarEntry } from '../../base/files/tar.ts'
import { hasLfsRule, MAX_LFS_POINTER_BYTES, parseLfsPointer } from '../protocol/git-lfs.ts'
import { MAX_MODULE_HCL_FILE_BYTES } from './module-configuration.ts'

const PICTURE = /\.(?:png|jpe?g|gif|svg|webp|avif|bmp|tiff?|ico|psd|drawio|vsdx)$/i

export interface LfsPointer {
  readonly path: string
  /** True for a picture that no string in a configuration file names. */
  readonly isDocumentation: boolean
}

/** Both patterns also end with the file, so that an unclosed block cannot take quadratic time. */
const BLOCK_COMMENT = /^[ \t]*\/\*.*?(?:\*\/|(?!.))/gms
const DESCRIPTION = /^[ \t]*description[ \t]*=[ \t]*(?:"[^\n]*|<<-?(\w+)\b.*?(?:^[ \t]*\1\b|(?!.)))/gms

/** An interpolation can read a file. */
function keepIfComputed(description: string): string {
  return /\$\{[^}]{0,100}file/.test(description) ? description : ''
}

/** Removes comments and descriptions, which can mention a file without reading it. */
export function removeHclProse(file: string): string {
  const withoutBlocks = file.replaceAll(BLOCK_COMMENT, '').replaceAll(DESCRIPTION, keepIfComputed)
  const withoutLines = withoutBlocks.replaceAll(/^[ \t]*(?:#|\/\/).*/gm, '')
  // A comment at the end of a line follows the last quote.
  return withoutLines.replaceAll(/[^"\n]+/g, (part: string, start: number) =>
    withoutLines[start + part.length] === '"' ? part : part.replace(/\s(?:#|\/\/).*/, ''),
  )
}

/** Finds the Git LFS pointers in a module's archive while it is read. */
export class LfsPointerFinder {
  readonly #paths: string[] = []
  #hasRule = false

  async add({ name, size, content }: TarEntry): Promise<void> {
    if (posix.basename(name) === '.gitattributes' && size <= MAX_MODULE_HCL_FILE_BYTES)
      this.#hasRule ||= hasLfsRule(await text(content))
    else if (size < MAX_LFS_POINTER_BYTES && parseLfsPointer(await text(content))) this.#paths.push(name)
  }

  /** Empty without an LFS rule, because git then leaves the pointers too. `texts` are the configuration files. */
  async list(texts: Iterable<string | undefined>): Promise<LfsPointer[]> {
    return this.#hasRule ? await classifyLfsPointers(this.#paths, texts) : []
  }
}

/** Finds out which of the pointers at `paths` are only documentation. `texts` are the configuration files. */
export async function classifyLfsPointers(
  paths: readonly string[],
  texts: Iterable<string | undefined>,
): Promise<LfsPointer[]> {
  const unnamed = new Set(paths.flatMap((path) => [posix.basename(path), posix.extname(path)]))
  for await (const file of withEventLoopYields(texts)) {
    const pictures = removeHclProse(file ?? '')
      .split('"')
      .filter((each) => PICTURE.test(each))
    // A glob or a template can name any picture of its type.
    for (const each of pictures) unnamed.delete(posix.basename(each).replace(/^.*[*}][^*}]*\./s, '.'))
  }
  return paths.map((path) => ({
    path,
    isDocumentation: PICTURE.test(path) && unnamed.has(posix.basename(path)) && unnamed.has(posix.extname(path)),
  }))
}
