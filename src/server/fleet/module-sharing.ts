import { parseModuleAddressText } from '../../terraform/protocol/module-address.ts'
import { ModuleRecord } from '../mirror/modules/module-record.ts'
import { moduleRow } from '../operations/kinds/module/module-rows.ts'
import type { FleetParts, SharedKind } from './fleet-parts.ts'
import { type ModuleSync, modulesKey, SharedModule } from './module-sync.ts'
import { NOTHING_STORED, type RecordSummary } from './record-summary.ts'
import { SharedVersions } from './shared-versions.ts'

/** Modules in the bucket: one record for each version. */
export function shareModules(sync: ModuleSync, { store }: Pick<FleetParts, 'store'>): SharedKind<'module'> {
  return {
    topic: 'module',
    root: 'modules',
    summarize: summarizeModule,
    at: (address) => ({
      key: modulesKey(address),
      pull: (version) => sync.pull({ address, version }),
      exchange: (version) => sync.exchange({ address, version }),
      accept: (version, refresh) => sync.accept({ address, version }, refresh),
      purge: (version, purge) => sync.purge({ address, version }, purge),
      publish: ({ version }) => store.waits.retryUntilOutageTimeout(() => sync.exchange({ address, version })),
      isPurged: async ({ version }) => (await sync.read({ address, version }))?.purged === true,
    }),
  }
}

function summarizeModule(content: unknown): RecordSummary<'module'> | undefined {
  const shared = SharedModule.safeParse(content).data
  if (shared === undefined) return undefined
  const { record, purged } = shared
  if (record === null || purged) return NOTHING_STORED
  const row = moduleRow({ address: parseModuleAddressText(record.address), version: record.version }, record)
  return { rows: [{ ...row, calls: null }], otherBlobs: record.earlier.map(({ digest }) => digest) }
}

export function moduleVersions(parts: FleetParts) {
  return new SharedVersions(parts, {
    keyOf: modulesKey,
    schema: ModuleRecord.pick({ version: true, tieOrder: true }),
    async describe(key) {
      const shared = await parts.store.records.read(key, SharedModule)
      if (!shared?.record || shared.purged) return undefined
      const { version, tieOrder } = shared.record
      return { version, ...(tieOrder && { tieOrder }) }
    },
  })
}
