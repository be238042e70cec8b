import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { GitFailed } from '../git/git-command.ts'
import { createLocalGitRunner } from './local-git.ts'

const MANY_PACKS = 20
/** Files that exist only while git runs: locks, unfinished packs and objects, the next ref list, `.keep` markers. */
const TEMPORARY = /\.lock$|^objects\/[^/]+\/(?:tmp_|\.tmp-)|^packed-refs\.new$|^objects\/pack\/[^/]+\.keep$/

/** Keeps the number of files in bare repositories low. */
export class BareRepositoryCleaner {
  /** Copies that are being repacked. Their temporary files are not leftovers. */
  readonly #repacking = new Set<string>()

  /** Repacks a copy if it has many packs. */
  async repack(cwd: string, signal: AbortSignal): Promise<void> {
    const packs = (await readdir(join(cwd, 'objects/pack'))).filter((name) => name.endsWith('.pack'))
    if (packs.length < MANY_PACKS) return
    this.#repacking.add(cwd)
    try {
      const repack = (...how: string[]) =>
        createLocalGitRunner(cwd, signal).run(['repack', '--quiet', '-d', '--no-write-bitmap-index', ...how], { cwd })
      await repack('--geometric=2').catch((error: unknown) => {
        // Git 2.31 can only rewrite all packs.
        if (!(error instanceof GitFailed && error.stderr.includes('unknown option'))) throw error
        return repack('-a', '--keep-unreachable')
      })
    } finally {
      this.#repacking.delete(cwd)
    }
  }

  /** A failed or killed git leaves unfinished packs, which fill the disk, and lock files, which block later runs. */
  async removeLeftovers(copy: string): Promise<void> {
    if (this.#repacking.has(copy)) return
    const files = await readdir(copy, { recursive: true })
    const left = files.filter((file) => TEMPORARY.test(file))
    await Promise.all(left.map((file) => rm(join(copy, file), { force: true })))
  }
}
