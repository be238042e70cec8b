import { isDeepStrictEqual } from 'node:util'
import { parseModuleAddressText } from '../../../../terraform/protocol/module-address.ts'
import type { ModuleId } from '../../../cache/item-name.ts'
import { type CachedModules, recordKey } from '../../../mirror/modules/cached-modules.ts'
import { assertUnchanged, type Offered } from '../../../mirror/modules/module-change.ts'
import { ModuleRecord, type ModuleState, statesOf } from '../../../mirror/modules/module-record.ts'
import type { ModuleRecorder } from '../../../mirror/modules/module-recorder.ts'
import { assertOriginAllowed, type View } from '../../../mirror/view.ts'
import { type BlobStore, isIntact } from '../../../store/blob-store.ts'
import type { ModuleRevision, ModuleTree } from '../../../upstream/module-upstream.ts'
import type { JobOutcome } from '../../jobs/job.ts'
import {
  type BlobEntry,
  damagedArchive,
  type OutgoingItem,
  parseRecord,
  type RecordReader,
} from '../../transfer/exported-item.ts'

/**
 * Opens a module that another mirror packed. The caller disposes of the tree.
 * @throws MirrorError `MODULE_INVALID`, `STORAGE_*`
 */
export type OpenPackedModule = (
  packed: { readonly bytes: Iterable<Uint8Array> | AsyncIterable<Uint8Array>; readonly revision: ModuleRevision },
  signal: AbortSignal,
) => Promise<ModuleTree>

export interface ModuleTransferParts {
  readonly moduleStore: CachedModules
  readonly moduleRecorder: ModuleRecorder
  readonly blobs: Pick<BlobStore, 'open'>
  readonly openPackedModule: OpenPackedModule
}

/** As `AddressOperations.export`. Earlier states of a branch are left out. */
export async function exportModule(
  id: ModuleId,
  { moduleStore }: ModuleTransferParts,
): Promise<OutgoingItem | undefined> {
  const record = await moduleStore.read(id)
  return record && { key: recordKey(id), record: { ...record, earlier: [] }, digest: record.state.digest }
}

export function startModuleImport(run: { view: View; signal: AbortSignal }, parts: ModuleTransferParts): RecordReader {
  return (entry) => {
    if (entry.key[0] !== 'modules') return undefined
    const record = parseRecord(entry, ModuleRecord)
    const { address, version, state } = record
    return {
      address,
      version,
      digest: state.digest,
      take: ({ bytes }) => importModule(record, { ...run, bytes }, parts),
    }
  }
}

async function importModule(
  record: ModuleRecord,
  { view, signal, bytes }: { view: View; signal: AbortSignal; bytes: BlobEntry['bytes'] },
  { moduleStore, moduleRecorder, blobs, openPackedModule }: ModuleTransferParts,
): Promise<JobOutcome> {
  const { version, spelling, tieOrder, state: exported } = record
  const id: ModuleId = { address: parseModuleAddressText(record.address), version }
  assertOriginAllowed(view, id.address.hostname)
  const cached = await moduleStore.find(id)
  const isStored = cached !== undefined && (await isIntact(blobs, cached.state.digest))
  if (isStored && (cached.state.tarDigest === exported.tarDigest || isOutdated(exported, cached))) return 'held'
  const before = cached ?? (await moduleStore.findIncludingRemoved(id))
  const verify = (offered: Offered): void => {
    const { tarDigest: expected, source: filename } = exported
    if (offered.tarDigest !== expected) throw damagedArchive({ filename, expected, actual: offered.tarDigest })
    if (before !== undefined) assertUnchanged(id, before.state, offered)
  }
  const { source, subfolder, revision } = exported
  const open = (): Promise<ModuleTree> => openPackedModule({ bytes, revision }, signal)
  await using packed = await moduleRecorder.pack(id, { open, source, subfolder }, { checkContent: verify, signal })
  const state = { ...packed.state, fetchedAt: exported.fetchedAt ?? exported.cachedAt }
  const change = { spelling, tieOrder, before, earlier: statesOf(before) }
  const recorded = await moduleRecorder.record(id, { ...packed, state }, change)
  // Another replica may have been first.
  assertUnchanged(id, recorded.state, state)
  return 'done'
}

/** True for an earlier state of a branch. An old export must not replace a newer state. */
function isOutdated(
  { revision, cachedAt, fetchedAt = cachedAt }: ModuleState,
  { state, earlier }: ModuleRecord,
): boolean {
  const isBranch = state.revision.kind === 'commit' && state.revision.moving
  if (isBranch && state.fetchedAt !== undefined) return fetchedAt < state.fetchedAt
  return earlier.some((each) => isDeepStrictEqual(each.revision, revision))
}
