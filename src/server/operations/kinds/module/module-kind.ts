import type { ModuleAddress } from '../../../../terraform/protocol/module-address.ts'
import type { ItemRemoval } from '../../../cache/inventory/item-removal.ts'
import { formatModuleName } from '../../../cache/item-name.ts'
import { originCall, ownCall } from '../../../mirror/call.ts'
import type { ModuleArchives } from '../../../mirror/modules/module-archives.ts'
import type { ModuleCallsReader } from '../../../mirror/modules/module-calls-reader.ts'
import type { ModuleLists } from '../../../mirror/modules/module-lists.ts'
import { moduleItem, statesOf } from '../../../mirror/modules/module-record.ts'
import type { ModuleUpstreamFor } from '../../../mirror/upstreams.ts'
import type { AddressOperations, Kind } from '../kind.ts'
import { type ExplainModuleParts, explainModuleVersion } from './explain-module.ts'
import { describeModules } from './module-rows.ts'
import { exportModule, type ModuleTransferParts, startModuleImport } from './module-transfer.ts'

/** Time limits for fetching one version. Its repository may have a long history. */
const RESTORE_MS = 15 * 60_000
const PREFETCH_MS = 20 * 60_000

export interface ModuleKindParts extends ExplainModuleParts, ModuleTransferParts {
  readonly blobs: ExplainModuleParts['blobs'] & ModuleTransferParts['blobs']
  readonly moduleLists: ModuleLists
  readonly moduleArchives: ModuleArchives
  readonly calls: Pick<ModuleCallsReader, 'read'>
  readonly removal: Pick<ItemRemoval, 'removeBlob'>
  readonly upstreamFor: ModuleUpstreamFor
}

/** Modules from registries. An item is one version. */
export function createModuleKind(parts: ModuleKindParts): Kind<'module'> {
  return {
    at: (address) => moduleOperations(address, parts),
    describe: (items, usageOf) => describeModules(parts, items, usageOf),
    startImport: (view, signal) => startModuleImport({ view, signal }, parts),
  }
}

function moduleOperations(address: ModuleAddress, parts: ModuleKindParts): AddressOperations {
  const { cachedModules: cachedProviders, moduleLists: lists, moduleArchives: archives, removal, upstreamFor } = parts
  return {
    rememberedList: () => lists.remembered(address),
    fetchList: (call) => lists.fetch(address, call),
    getListed: (version, call) => lists.getVersion({ address, version }, call),
    cachedVersions: () => cachedProviders.cachedVersions(address),
    isCached: async (version) => (await cachedProviders.find({ address, version })) !== undefined,
    fetchDetails: (spelling, request) => upstreamFor(address.hostname)?.details(address, spelling, request),
    explainVersion: (version) => explainModuleVersion({ address, version }, parts),
    async refresh(version, { accept }) {
      const { before, record } = await archives.review({ address, version }, { hops: [], replace: accept })
      const kept = new Set(statesOf(record).map(({ digest }) => digest))
      for (const { digest } of statesOf(before)) if (!kept.has(digest)) await removal.removeBlob(digest)
      const { source: filename, digest: held } = before.state
      if (record.state.digest === held) return { outcome: 'unchanged', added: [], changes: [] }
      return { outcome: 'replaced', added: [], changes: [{ filename, held, offered: record.state.digest }] }
    },
    async purge({ version }, { forget, remove }) {
      let hasForgotten = false
      for (const each of version === undefined ? await cachedProviders.recordedVersions(address) : [version]) {
        const id = { address, version: each }
        const record = await cachedProviders.read(id)
        const isPinned = record !== undefined && (await remove([moduleItem(formatModuleName(id), record)]))
        if (!forget || isPinned) continue
        hasForgotten ||= (await cachedProviders.recall(id)) !== undefined
        await cachedProviders.forget(id)
      }
      return hasForgotten
    },
    async findRecorded(version) {
      const found = []
      for (const spelled of await cachedProviders.spellings(address)) {
        const id = { kind: 'module', address: spelled, version } as const
        const digests = statesOf(await cachedProviders.recall(id)).map(({ digest }) => digest)
        if (digests.length > 0) found.push({ id, digests })
      }
      return found
    },
    async restore({ version }, leaving) {
      await archives.get({ address, version }, { ...ownCall(RESTORE_MS), leaving })
    },
    prefetch: ({ version }, { shutdown }) => archives.get({ address, version }, originCall(shutdown, PREFETCH_MS)),
    export: ({ version }) => exportModule({ address, version }, parts),
  }
}
