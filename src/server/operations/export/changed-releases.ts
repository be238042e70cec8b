import type { PreviousExportItem } from '../../../admin-api/incremental-export.ts'
import { withEventLoopYields } from '../../../base/concurrency/event-loop.ts'
import type { ItemVersion } from '../../../terraform/protocol/item-address.ts'
import type { ModuleVersionId } from '../../cache/item-name.ts'
import { followsBranch } from '../../mirror/modules/module-change.ts'
import type { ModuleRecord } from '../../mirror/modules/module-record.ts'

export interface ChangedReleaseParts {
  readonly readModule: (id: ModuleVersionId) => Promise<ModuleRecord | undefined>
}

type Item = { readonly id: ItemVersion; readonly name: string; readonly digest?: string }

/**
 * Names the packages and module versions that a mirror will reject if it has imported the previous export. The request
 * has no release tags and no checksums of other platforms, so only the command can compare those.
 */
export async function listChangedReleases(
  items: readonly Item[],
  after: readonly PreviousExportItem[],
  parts: ChangedReleaseParts,
): Promise<string[]> {
  const previous = new Map(after.map((item) => [item.name, item]))
  const changed: string[] = []
  for await (const item of withEventLoopYields(items)) {
    const before = previous.get(item.name)
    if (before !== undefined && (await hasChanged(item, before, parts))) changed.push(item.name)
  }
  return changed
}

async function hasChanged(
  { id, digest }: Item,
  before: PreviousExportItem,
  { readModule }: ChangedReleaseParts,
): Promise<boolean> {
  if (digest === undefined || digest === before.digest) return false
  if (id.kind !== 'module') return true
  const state = (await readModule(id))?.state
  if (state === undefined || (before.followsBranch ?? followsBranch(state))) return false
  // The same files can be compressed differently.
  return before.tarDigest === undefined || before.tarDigest !== state.tarDigest
}
