import type { ModuleAddress } from '../../../../terraform/protocol/module-address.ts'
import { originCall, ownCall } from '../../../mirror/call.ts'
import type { ModuleArchives } from '../../../mirror/modules/module-archives.ts'
import type { ModuleCallsReader } from '../../../mirror/modules/module-calls-reader.ts'
import type { ModuleLists } from '../../../mirror/modules/module-lists.ts'
import { statesOf } from '../../../mirror/modules/module-record.ts'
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
  readonly upstreamFor: ModuleUpstreamFor
}

/** Modules from registries. An item is one version. */
export function createModuleKind(parts: ModuleKindParts): Kind<'module'> {
  return {
    at: (address) => createAddressOperations(address, parts),
    describe: (items, usageOf) => describeModules(parts, items, usageOf),
    startImport: (view, signal) => startModuleImport({ view, signal }, parts),
  }
}

function createAddressOperations(address: ModuleAddress, parts: ModuleKindParts): AddressOperations {
  const { moduleStore, moduleLists: lists, moduleArchives: archives, upstreamFor } = parts
  return {
    peekList: () => lists.peek(address),
    fetchList: (call) => lists.fetch(address, call),
    getListed: (version, call) => lists.getVersion({ address, version }, call),
    cachedVersions: () => moduleStore.cachedVersions(address),
    isCached: async (version) => (await moduleStore.find({ address, version })) !== undefined,
    fetchDetails: (spelling, request) => upstreamFor(address.hostname)?.details(address, spelling, request),
    explainVersion: (version) => explainModuleVersion({ address, version }, parts),
    async refresh(version, { accept }) {
      const { before, record } = await archives.refetch({ address, version }, { hops: [], replace: accept })
      const { source: filename, digest: held } = before.state
      if (record.state.digest === held) return { outcome: 'unchanged', added: [], changes: [] }
      return { outcome: 'replaced', added: [], changes: [{ filename, held, offered: record.state.digest }] }
    },
    recordedVersions: () => moduleStore.recordedVersions(address),
    async findRecorded(version) {
      const found = []
      for (const variant of await moduleStore.listCaseVariants(address)) {
        const id = { kind: 'module', address: variant, version } as const
        const digests = statesOf(await moduleStore.findIncludingRemoved(id)).map(({ digest }) => digest)
        if (digests.length > 0) found.push({ id, digests })
      }
      return found
    },
    async restore({ version }, cancelSignal) {
      await archives.get({ address, version }, { ...ownCall(RESTORE_MS), cancelSignal })
    },
    prefetch: ({ version }, { shutdown }) => archives.get({ address, version }, originCall(shutdown, PREFETCH_MS)),
    export: ({ version }) => exportModule({ address, version }, parts),
  }
}
