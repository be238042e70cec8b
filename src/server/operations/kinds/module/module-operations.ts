import type { ModuleAddress } from '../../../../terraform/protocol/module-address.ts'
import type { ModuleArchiveCache } from '../../../mirror/modules/module-archive-cache.ts'
import type { ModuleCallsReader } from '../../../mirror/modules/module-calls-reader.ts'
import { listCachedModuleSnapshots } from '../../../mirror/modules/module-record.ts'
import type { ModuleVersionLister } from '../../../mirror/modules/module-version-lister.ts'
import { createBackgroundRequestContext, createInternalRequestContext } from '../../../mirror/request-context.ts'
import type { ModuleUpstreamByHost } from '../../../mirror/upstreams.ts'
import type { ItemKindOperations, ProviderOrModuleOperations } from '../kind.ts'
import { type ExplainModuleAvailabilityParts, explainModuleAvailability } from './explain-module.ts'
import { readModuleListingRows } from './module-rows.ts'
import {
  copyModuleFromSeed,
  createModuleImportReader,
  exportModule,
  findModuleImportProblem,
  isModuleOnBranch,
  type ModuleTransferParts,
} from './module-transfer.ts'

/** Time limits for fetching one version. Its repository may have a long history. */
const RESTORE_MS = 15 * 60_000
const PREFETCH_MS = 20 * 60_000

export interface ModuleOperationsParts extends ExplainModuleAvailabilityParts, ModuleTransferParts {
  readonly blobs: ExplainModuleAvailabilityParts['blobs'] & ModuleTransferParts['blobs']
  readonly moduleLists: ModuleVersionLister
  readonly moduleArchives: ModuleArchiveCache
  readonly calls: Pick<ModuleCallsReader, 'read'>
  readonly upstreamFor: ModuleUpstreamByHost
}

/** Modules from registries. An item is one version. */
export function createModuleOperations(parts: ModuleOperationsParts): ItemKindOperations<'module'> {
  return {
    at: (address) => createAddressOperations(address, parts),
    describe: (items, usageOf) => readModuleListingRows(parts, items, usageOf),
    createImportReader: (view, signal, options) => createModuleImportReader({ view, signal, ...options }, parts),
  }
}

function createAddressOperations(address: ModuleAddress, parts: ModuleOperationsParts): ProviderOrModuleOperations {
  const { moduleStore, moduleLists: lists, moduleArchives: archives, upstreamFor } = parts
  return {
    peekList: () => lists.peek(address),
    fetchList: (context) => lists.fetch(address, context),
    getListed: (version, context) => lists.getVersion({ address, version }, context),
    cachedVersions: () => moduleStore.cachedVersions(address),
    isCached: async (version) => (await moduleStore.find({ address, version })) !== undefined,
    async findFirstCachedAt(version) {
      return listCachedModuleSnapshots(await moduleStore.findIncludingRemoved({ address, version })).at(-1)?.cachedAt
    },
    fetchDetails: (spelling, request) => upstreamFor(address.hostname)?.details(address, spelling, request),
    explainVersion: (version) => explainModuleAvailability({ address, version }, parts),
    async refresh(version, { accept, offer }) {
      const { before, record } = await archives.refetch({ address, version }, { hops: [], replace: accept, offer })
      const { source: filename, digest: held } = before.state
      if (record.state.digest === held) return { outcome: 'unchanged', added: [], changes: [] }
      return { outcome: 'replaced', added: [], changes: [{ filename, held, offered: record.state.digest }] }
    },
    recordedVersions: () => moduleStore.recordedVersions(address),
    async findRecorded(version) {
      const found = []
      for (const variant of await moduleStore.listCaseVariants(address)) {
        const id = { kind: 'module', address: variant, version } as const
        const digests = listCachedModuleSnapshots(await moduleStore.findIncludingRemoved(id)).map(
          ({ digest }) => digest,
        )
        if (digests.length > 0) found.push({ id, digests })
      }
      return found
    },
    async restore({ version }, cancelSignal) {
      await archives.get({ address, version }, { ...createInternalRequestContext(RESTORE_MS), cancelSignal })
    },
    copyFromSeed: ({ version }, { bytes }, signal) =>
      copyModuleFromSeed({ address, version }, { bytes, signal }, parts),
    prefetch: ({ version }, { shutdown }) =>
      archives.get({ address, version }, createBackgroundRequestContext(shutdown, PREFETCH_MS)),
    findImportProblem: (version) => findModuleImportProblem({ address, version }, parts),
    followsBranch: (version) => isModuleOnBranch({ address, version }, parts),
    export: ({ version }) => exportModule({ address, version }, parts),
  }
}
