import type { WantedListStore } from '../operations/wanted/wanted.ts'
import { StoredWantedList } from '../operations/wanted/wanted-entry.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'

const KEY = ['activity', 'wanted']

/**
 * The wanted list of all replicas, as one record in the bucket. An invalid record is reset. The store throws
 * MirrorError `BUCKET_*`.
 */
export function createSharedWantedListStore({ records }: FleetStore): WantedListStore {
  return async (change) => {
    const changeRecord = (current?: StoredWantedList) => {
      const wants = change(current?.wants ?? [])
      return wants && { wants }
    }
    return (await records.update(KEY, StoredWantedList, changeRecord, { repair: true }))?.wants ?? []
  }
}
