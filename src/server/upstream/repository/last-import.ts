import { createHash } from 'node:crypto'
import { readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { join, relative, sep } from 'node:path'

/** Nothing removes this file. It describes the copy too, so any change makes it invalid, even by an older release. */
export const LAST_IMPORT_FILE = 'last-import'
const COMPARED_BY_CONTENT = new Set(['HEAD', 'config', 'packed-refs', 'refs'])

/** Records that a copy has all refs of the bundles with this `refsDigest`. A failure only slows the next import. */
export async function recordLastImport(copy: string, refsDigest: string): Promise<void> {
  await computeFingerprint(copy, refsDigest)
    .then((fingerprint) => writeFile(join(copy, LAST_IMPORT_FILE), fingerprint))
    .catch(() => undefined)
}

/** True if `recordLastImport` got this `refsDigest`, and the copy has the same refs and object files as then. */
export async function matchesLastImport(copy: string, refsDigest: string): Promise<boolean> {
  const compare = async () =>
    (await readFile(join(copy, LAST_IMPORT_FILE), 'utf8')) === (await computeFingerprint(copy, refsDigest))
  return await compare().catch(() => false)
}

/** Reads the files directly, because starting git is most of what importing a small repository costs. */
async function computeFingerprint(copy: string, refsDigest: string): Promise<string> {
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
  const hash = createHash('sha256').update(refsDigest)
  for (const name of names.sort()) hash.update((await describe(name)).join('\0'))
  return hash.digest('hex')
}
