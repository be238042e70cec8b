import { LRUCache } from 'lru-cache'
import { parseModuleAddressText } from '../../../terraform/protocol/module-address.ts'
import type { ModuleVersionId } from '../../cache/item-name.ts'
import type { ModuleCallsReader } from '../../mirror/modules/module-calls-reader.ts'
import type { BlobHoldTracker } from '../../store/blob-holds.ts'

/** Characters of configuration files. Once they are parsed, they take three to four times as many bytes. */
const MAX_LENGTH = 16_000_000

/** Keeps the most recently opened modules and their parsed files in memory, for further calls. */
export function keepModulesOpen(calls: Pick<ModuleCallsReader, 'open'>): Pick<ModuleCallsReader, 'open'> {
  const modules = new LRUCache<string, ReturnType<typeof calls.open>>({ max: 250, maxSize: MAX_LENGTH })
  return {
    async open(record) {
      const key = `${record.address} ${record.version} ${record.state.digest}`
      const opening = modules.get(key) ?? calls.open(record)
      if (!modules.has(key)) modules.set(key, opening, { size: 1 })
      const files = await opening
      // The cache accepts a new size only with a new value.
      modules.set(key, Promise.resolve(files), { size: Math.min(files?.length || 1, MAX_LENGTH) })
      return files
    },
  }
}

/** Calls `fetch` for a module that is gone. A replica that is full of pinned copies evicts any other item at once. */
export function refetchEvictedModules(
  { calls, holds }: { readonly calls: Pick<ModuleCallsReader, 'open'>; readonly holds: Pick<BlobHoldTracker, 'hold'> },
  fetch: (id: ModuleVersionId) => Promise<unknown>,
): Pick<ModuleCallsReader, 'open'> {
  return {
    async open(record) {
      await using _notEvicted = await holds.hold(record.state.digest, 'reading')
      const files = await calls.open(record)
      if (files !== undefined) return files
      await fetch({ address: parseModuleAddressText(record.address), version: record.version })
      return await calls.open(record)
    },
  }
}
