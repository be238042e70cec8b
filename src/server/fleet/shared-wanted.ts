import { WantedRecord } from '../operations/wanted/want.ts'
import type { WantedStore } from '../operations/wanted/wanted.ts'
import type { SharedStore } from '../store/bucket/shared-store.ts'

const KEY = ['activity', 'wanted']

/**
 * The wanted list of all replicas, as one record in the bucket. An invalid record is reset. The store throws
 * MirrorError `BUCKET_*`.
 */
export function shareWanted({ records }: SharedStore): WantedStore {
  return async (change) => {
    const changeRecord = (current?: WantedRecord) => {
      const wants = change(current?.wants ?? [])
      return wants && { wants }
    }
    return (await records.update(KEY, WantedRecord, changeRecord, { repair: true }))?.wants ?? []
  }
}
