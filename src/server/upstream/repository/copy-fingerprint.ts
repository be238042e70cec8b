import { createHash } from 'node:crypto'
import { readdir, readFile, stat } from 'node:fs/promises'
import { join, relative, sep } from 'node:path'

const COMPARED_BY_CONTENT = new Set(['HEAD', 'config', 'packed-refs', 'refs'])

/**
 * A digest of `context`, and of the refs and object files of a copy. It reads the files directly, because starting git
 * is most of what checking or importing a small repository costs.
 * @throws plain system errors
 */
export async function computeCopyFingerprint(copy: string, context: string): Promise<string> {
  const entries = await readdir(copy, { recursive: true, withFileTypes: true })
  const names = entries
    .filter((entry) => entry.isFile())
    .map((file) => relative(copy, join(file.parentPath, file.name)))
  const describe = async (name: string): Promise<unknown[]> => {
    const [top = ''] = name.split(sep)
    if (COMPARED_BY_CONTENT.has(top)) return [name, await readFile(join(copy, name), 'latin1')]
    if (top !== 'objects') return []
    const { size, mtimeMs } = await stat(join(copy, name))
    return [name, size, mtimeMs]
  }
  const hash = createHash('sha256').update(context)
  for (const name of names.sort()) hash.update((await describe(name)).join('\0'))
  return hash.digest('hex')
}
