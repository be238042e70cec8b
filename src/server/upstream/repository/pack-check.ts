import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { RepositoryIntegrityCheckOptions } from '../git-repository-store.ts'

/**
 * True if every pack and index of a bare repository matches its trailing checksum. Git does not verify that when it
 * serves a pack, so only its clients would notice the damage.
 */
export async function areGitPacksIntact(copy: string, options: RepositoryIntegrityCheckOptions): Promise<boolean> {
  const directory = join(copy, 'objects/pack')
  for (const name of await readdir(directory).catch(() => [])) {
    const [, id] = /^pack-([0-9a-f]+)\.(?:pack|idx)$/.exec(name) ?? []
    if (id === undefined) continue
    // The name is as long as the checksums of the repository.
    const algorithm = id.length === 64 ? 'sha256' : 'sha1'
    const check = endsWithChecksum(join(directory, name), { ...options, algorithm, length: id.length / 2 })
    if (!(await check.catch(ignoreMissing))) return false
  }
  return true
}

async function endsWithChecksum(
  path: string,
  { algorithm, length, signal, onBytes }: RepositoryIntegrityCheckOptions & { algorithm: string; length: number },
): Promise<boolean> {
  const hash = createHash(algorithm)
  let end: Buffer = Buffer.alloc(0)
  for await (const chunk of createReadStream(path, { signal }) as AsyncIterable<Buffer>) {
    const bytes = Buffer.concat([end, chunk])
    const rest = Math.max(0, bytes.length - length)
    hash.update(bytes.subarray(0, rest))
    end = bytes.subarray(rest)
    await onBytes?.(chunk.length)
  }
  return hash.digest().equals(end)
}

/** A repack may remove a pack during the check. */
function ignoreMissing(error: NodeJS.ErrnoException): true {
  if (error.code === 'ENOENT') return true
  throw error
}
