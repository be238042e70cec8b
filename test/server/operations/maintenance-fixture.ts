import { ItemRemover } from '../../../src/server/cache/inventory/item-remover.ts'
import type { ProviderReleaseId } from '../../../src/server/cache/item-name.ts'
import { PinSetStore } from '../../../src/server/cache/pins/pin-set-store.ts'
import { ModuleItemRecordStore } from '../../../src/server/mirror/modules/module-item-records.ts'
import { ProviderItemRecordStore } from '../../../src/server/mirror/providers/provider-item-records.ts'
import type { OperationsByItemKind } from '../../../src/server/operations/kinds/kind.ts'
import { createModuleOperations } from '../../../src/server/operations/kinds/module/module-operations.ts'
import { createProviderOperations } from '../../../src/server/operations/kinds/provider/provider-operations.ts'
import { CachePurger } from '../../../src/server/operations/purge/purge.ts'
import { CachedItemRefresher } from '../../../src/server/operations/refresh/refresh.ts'
import { parseHostname } from '../../../src/terraform/protocol/hostname.ts'
import {
  createProviderTestParts,
  type ProviderTestOptions,
  type ProviderTestParts,
  unrestrictedView,
} from '../mirror/parts-fixture.ts'
import { createModuleTestParts } from '../mirror/scripted-module-upstream.ts'
import { MemoryRecordStore } from '../store/memory/memory-record-store.ts'
import { STUB_SOURCES } from '../stub-parts.ts'

export const TEST_DEFAULT_HOST = parseHostname('registry.example.test')

/** Builds refresh and purge on top of provider and module use cases that share their stores. */
export async function createMaintenanceFixture(options: ProviderTestOptions = {}, { isSealed = false } = {}) {
  const parts = createProviderTestParts({ ...options, ...(isSealed ? { upstreamFor: () => undefined } : {}) })
  const { records, blobs, inventory, providerStore, holds, shutdown, log, clock } = parts
  const module = createModuleTestParts({ records, blobs, inventory, holds, isSealed })
  const { moduleStore, lists: moduleLists, archives: moduleArchives } = module
  const itemRecords = [new ProviderItemRecordStore(providerStore), new ModuleItemRecordStore(moduleStore)]
  await inventory.start(itemRecords, shutdown.signal)
  const pins = await PinSetStore.open({ records: new MemoryRecordStore(), now: clock.now, log })
  const removal = new ItemRemover({ purges: undefined, itemRecords, holds, pins })
  const sources = { ...STUB_SOURCES, isSealed: () => isSealed, canFetch: () => !isSealed }
  const checked = { checkedAt: () => clock.nowMs - 60_000 }
  const inHouse = { isUnpublished: async () => false }
  const common = { sources, inHouse, blobs, checked, removal, upstreamFor: () => undefined, now: clock.now }
  const notUsed = () => Promise.reject(new Error('these tests import nothing'))
  const kinds: OperationsByItemKind = {
    provider: createProviderOperations({
      ...parts,
      ...common,
      maxArchiveBytes: () => 1e9,
      workspaces: { create: notUsed },
      findUnsafeEntry: notUsed,
    }),
    module: createModuleOperations({
      ...common,
      moduleStore,
      moduleLists,
      moduleArchives,
      moduleRecorder: module.recorder,
      calls: { read: async () => ({ calls: null }) },
      sharedModules: undefined,
      openPackedModule: notUsed,
    }),
  }
  const refresh = new CachedItemRefresher({
    deadlineMs: () => 8_000,
    kinds,
    sources,
    view: unrestrictedView,
    defaultHost: TEST_DEFAULT_HOST,
  })
  const purge = new CachePurger({ kinds, removal, lostItems: undefined })
  return { ...parts, module, moduleStore, itemRecords, removal, refresh, pins, purge, kinds, sources }
}

/** Returns a version's digests by platform: those in its metadata, and those of its stored archives. */
export async function readServedDigests(
  { providerStore, blobs }: Pick<ProviderTestParts, 'providerStore' | 'blobs'>,
  id: ProviderReleaseId,
) {
  const { release, archives } = await providerStore.find(id)
  const advertised = Object.entries(release?.platforms ?? {}).map(([name, { digest }]) => [name, digest] as const)
  const archived = await Promise.all(
    [...archives].map(async ([name, { digest }]) => [name, (await blobs.stat(digest))?.digest ?? 'lost'] as const),
  )
  return { advertised: Object.fromEntries(advertised), archived: Object.fromEntries(archived) }
}
