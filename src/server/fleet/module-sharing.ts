import { parseModuleAddressText } from '../../terraform/protocol/module-address.ts'
import { ModuleRecord } from '../mirror/modules/module-record.ts'
import { toModuleListingRow } from '../operations/kinds/module/module-rows.ts'
import type { FleetItemKindAdapter, FleetParts } from './fleet-parts.ts'
import { type ModuleBucketSync, SharedModuleRecord, sharedModuleKeyPrefix } from './module-sync.ts'
import { type BucketRecordSummary, EMPTY_BUCKET_RECORD_SUMMARY } from './record-summary.ts'
import { SharedVersionLists } from './shared-versions.ts'

/** Modules in the bucket: one record for each version. */
export function createFleetModuleAdapter(
  sync: ModuleBucketSync,
  { store }: Pick<FleetParts, 'store'>,
): FleetItemKindAdapter<'module'> {
  return {
    topic: 'module',
    root: 'modules',
    summarize: summarizeModule,
    at: (address) => ({
      key: sharedModuleKeyPrefix(address),
      pull: (version) => sync.pull({ address, version }),
      exchange: (version) => sync.exchange({ address, version }),
      accept: (version, refresh) => sync.accept({ address, version }, refresh),
      purge: (version, purge) => sync.purge({ address, version }, purge),
      publish: ({ version }) => store.retryPolicy.retryUntilOutageTimeout(() => sync.exchange({ address, version })),
      async isRecorded({ version }, digest) {
        const shared = await sync.read({ address, version })
        return shared?.purged === false && shared.record?.state.digest === digest
      },
      isPurged: async ({ version }) => (await sync.read({ address, version }))?.purged === true,
    }),
  }
}

function summarizeModule(content: unknown): BucketRecordSummary<'module'> | undefined {
  const shared = SharedModuleRecord.safeParse(content).data
  if (shared === undefined) return undefined
  const { record, purged } = shared
  if (record === null || purged) return EMPTY_BUCKET_RECORD_SUMMARY
  const row = toModuleListingRow({ address: parseModuleAddressText(record.address), version: record.version }, record)
  return { rows: [{ ...row, calls: null }], otherBlobs: record.earlier.map(({ digest }) => digest) }
}

export function createSharedModuleVersionLists(parts: FleetParts) {
  return new SharedVersionLists(parts, {
    keyOf: sharedModuleKeyPrefix,
    schema: ModuleRecord.pick({ version: true, tieOrder: true }),
    async describe(key) {
      const shared = await parts.store.records.read(key, SharedModuleRecord)
      if (!shared?.record || shared.purged) return undefined
      const { version, tieOrder } = shared.record
      return { version, ...(tieOrder && { tieOrder }) }
    },
  })
}
