import { ItemRemoval } from '../../../../src/server/cache/inventory/item-removal.ts'
import type { ReleaseId } from '../../../../src/server/cache/item-name.ts'
import { PinnedSets } from '../../../../src/server/cache/pins/pinned-sets.ts'
import { ModuleItems } from '../../../../src/server/mirror/modules/module-items.ts'
import { PackageItems } from '../../../../src/server/mirror/providers/package-items.ts'
import type { Kinds } from '../../../../src/server/operations/kinds/kind.ts'
import { createModuleKind } from '../../../../src/server/operations/kinds/module/module-kind.ts'
import { createProviderKind } from '../../../../src/server/operations/kinds/provider/provider-kind.ts'
import { Purge } from '../../../../src/server/operations/maintenance/purge.ts'
import { Refresh } from '../../../../src/server/operations/maintenance/refresh.ts'
import { parseHostname } from '../../../../src/terraform/protocol/hostname.ts'
import { createParts, everything, type PartsOptions, type TestParts } from '../../mirror/parts-fixture.ts'
import { createModuleParts } from '../../mirror/scripted-module-upstream.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'

export const defaultHost = parseHostname('registry.example.test')

/** Builds refresh and purge on top of provider and module use cases that share their stores. */
export async function createMaintenance(options: PartsOptions = {}, { isSealed = false } = {}) {
  const parts = createParts({ ...options, ...(isSealed ? { upstreamFor: () => undefined } : {}) })
  const { records, blobs, inventory, providerStore, holds, shutdown, log, clock } = parts
  const module = createModuleParts({ records, blobs, inventory, holds, isSealed })
  const { moduleStore, lists: moduleLists, archives: moduleArchives } = module
  const itemRecords = [new PackageItems(providerStore), new ModuleItems(moduleStore)]
  await inventory.start(itemRecords, shutdown.signal)
  const pins = await PinnedSets.open({ records: new MemoryRecordStore(), now: clock.now, log })
  const removal = new ItemRemoval({ itemRecords, holds, pins })
  const sources = { isSealed: () => isSealed, canFetch: () => !isSealed }
  const checked = { checkedAt: () => clock.nowMs - 60_000 }
  const common = { sources, blobs, checked, removal, upstreamFor: () => undefined, now: clock.now }
  const kinds: Kinds = {
    provider: createProviderKind({ ...parts, ...common, maxArchiveBytes: () => 1e9 }),
    module: createModuleKind({
      ...{ ...common, moduleStore, moduleLists, moduleArchives, moduleRecorder: module.recorder },
      calls: { read: async () => null },
      openPackedModule: () => Promise.reject(new Error('these tests import nothing')),
    }),
  }
  const refresh = new Refresh({ kinds, sources, view: everything, defaultHost })
  const purge = new Purge({ kinds, removal })
  return { ...parts, module, moduleStore, itemRecords, removal, refresh, pins, purge, kinds, sources }
}

/** Returns a version's digests by platform: those in its metadata, and those of its stored archives. */
export async function servedBy({ providerStore, blobs }: Pick<TestParts, 'providerStore' | 'blobs'>, id: ReleaseId) {
  const { release, archives } = await providerStore.find(id)
  const advertised = Object.entries(release?.platforms ?? {}).map(([name, { digest }]) => [name, digest] as const)
  const archived = await Promise.all(
    [...archives].map(async ([name, { digest }]) => [name, (await blobs.stat(digest))?.digest ?? 'lost'] as const),
  )
  return { advertised: Object.fromEntries(advertised), archived: Object.fromEntries(archived) }
}
