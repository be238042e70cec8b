import { detectItemKind } from '../../terraform/protocol/item-address.ts'
import type { CachedItem } from '../cache/inventory/cached-item.ts'
import { AuditedChange } from '../operations/audit/audited-change.ts'
import { seedImportError } from './files.ts'
import type { SeedParts } from './parts.ts'
import type { SeedImportRecord } from './record.ts'

const LOST = 'these items are no longer served, because their seed file was removed or replaced before they were used'

/**
 * Removes the items whose archives were left in seed files that are gone, and takes those files out of `record`.
 * `importAgain` imports the named items from the remaining files.
 * @throws MirrorError `CONFIGURATION` if a pin keeps such an item, `STORAGE_*`; the errors of `importAgain`
 */
export async function dropItemsOfRemovedFiles(
  { seedArchives, inventory, blobs, sources, removal, audit, log }: SeedParts,
  record: SeedImportRecord,
  importAgain: (names: ReadonlySet<string>) => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  if (seedArchives === undefined && !record.files.some(({ inPlace }) => inPlace)) return
  const { indexed = [], hasFailed } = (await seedArchives?.scan()) ?? {}
  if (hasFailed) return
  // First, so that a file that returns after a failure below counts as new.
  record.files = record.files.filter(({ inPlace, sha256 }) => !inPlace || indexed.includes(sha256))
  await inventory.whenComplete(signal)
  const [removed, pinned]: [string[], string[]] = [[], []]
  const lost: CachedItem[] = []
  for (const item of inventory.all())
    if (!sources.canFetch(item.name.replace(/\/.*/, '')) && !(await blobs.stat(item.digest))) lost.push(item)
  if (lost.length === 0) return
  const change = new AuditedChange(audit, 'purgeSeed')
  await change.run('items of a removed seed file', async () => {
    for (const item of lost) {
      // An import may have restored it meanwhile.
      if (await blobs.stat(item.digest)) continue
      await removal.remove(item, 'dropped')
      ;(inventory.has(item.name) ? pinned : removed).push(item.name)
      if (!inventory.has(item.name)) change.note('removed', [item.name])
    }
  })
  // Another file may have an earlier state of a branch, or the same files in another archive.
  const modules = removed.filter((name) => detectItemKind(name) === 'module')
  try {
    if (modules.length > 0) await importAgain(new Set(modules))
  } finally {
    const { gone = [], kept } = Object.groupBy(removed, (name) => (inventory.has(name) ? 'kept' : 'gone'))
    if (gone.length > 0) log.warn({ count: gone.length, items: gone.slice(0, 100) }, LOST)
    if (kept)
      log.warn({ items: kept.slice(0, 100) }, 'these modules now come from another seed file, which may be older')
  }
  if (pinned.length > 0)
    throw seedImportError(`no file has the pinned ${pinned.slice(0, 5).join(', ')}. Restore the file, or unpin them`)
}
