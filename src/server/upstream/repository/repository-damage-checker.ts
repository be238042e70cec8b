import { rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { LRUCache } from 'lru-cache'
import { maxEntries } from '../../../base/max-entries.ts'
import type { RepositoryIntegrityCheckOptions } from '../git-repository-store.ts'
import { createLocalGitRunner, gitCommandSucceeds } from './local-git.ts'
import { areGitPacksIntact } from './pack-check.ts'

/** How often the packs of a copy in use are checked for damage. */
const CHECK_INTERVAL_MS = 60 * 60_000

/** Limits how often bare repositories are checked for damage. */
export class RepositoryDamageChecker {
  /** When the packs of a copy were last checked, by the clock of this process. */
  readonly #checked = new LRUCache<string, number>(maxEntries(10_000))
  /** Checks of copies that git reported as damaged. Clients can trigger them, so a pass is cached for a minute. */
  readonly #suspected = new LRUCache<string, Promise<boolean>>({ max: 1_000, ttl: 60_000 })

  /** False without a check if the last one was recent. */
  async findsDamagedPacks(copy: string, signal: AbortSignal): Promise<boolean> {
    const checkedAt = this.#checked.get(copy)
    if (checkedAt !== undefined && performance.now() - checkedAt <= CHECK_INTERVAL_MS) return false
    this.#checked.set(copy, performance.now())
    return !(await areGitPacksIntact(copy, { signal }))
  }

  /** Whether a copy that git reported as damaged really is. */
  async confirmsDamage(copy: string, isIntact: () => Promise<boolean>): Promise<boolean> {
    const check = this.#suspected.get(copy) ?? isIntact()
    this.#suspected.set(copy, check, { noUpdateTTL: true })
    if (await check) return false
    this.#suspected.delete(copy)
    return true
  }
}

/** Reads all packs, and looks for every object that a ref needs. */
export async function isBareRepositoryIntact(copy: string, options: RepositoryIntegrityCheckOptions): Promise<boolean> {
  if (!(await areGitPacksIntact(copy, options))) return false
  const walk = ['rev-list', '--quiet', '--objects', '--all']
  return await gitCommandSucceeds(createLocalGitRunner(copy, options.signal).run(walk, { cwd: copy }))
}

/** Marks a damaged copy as incomplete by deleting its HEAD, unless it was cloned again since it had this inode. */
export async function markRepositoryForReclone(copy: string, inode: number | undefined): Promise<void> {
  if ((await readInodeNumber(copy)) === inode) await rm(join(copy, 'HEAD'), { force: true })
}

export async function readInodeNumber(path: string): Promise<number | undefined> {
  return (await stat(path).catch(() => undefined))?.ino
}
