import { randomUUID } from 'node:crypto'
import { z } from 'zod'
import {
  type ActivityHistory,
  anonymizeActivity,
  storedActivitySchema,
  upgradeStoredActivity,
} from '../operations/activity/activity-history.ts'
import { ActivityLog } from '../operations/activity/activity-log.ts'
import type { ActivityStore } from '../operations/activity/activity-recorder.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import { skipInvalidBucketRecord } from '../store/bucket/signed-records.ts'

const KEY = ['activity', 'all']
const MAX_BATCH_IDS = 256
/** `batches` has the IDs of the latest batches, so that a retried write does not count a batch twice. */
const SharedActivitySchema = storedActivitySchema.extend({ batches: z.array(z.string()) })
const NO_ACTIVITY: z.infer<typeof SharedActivitySchema> = { hours: [], rejections: [], fetches: [], batches: [] }

/** The activity of all replicas, as one record in the bucket. Both methods throw MirrorError `BUCKET_*`. */
export function createSharedActivityStore({ records }: FleetStore, recordsCallers: boolean): ActivityStore {
  const ids = new WeakMap<ActivityHistory, string>()
  return {
    appends: false,
    async add(batch) {
      const id = ids.get(batch) ?? randomUUID()
      ids.set(batch, id)
      const change = (current = NO_ACTIVITY) => {
        if (current.batches.includes(id)) return undefined
        const before = upgradeStoredActivity(current)
        const sum = new ActivityLog().add(recordsCallers ? before : anonymizeActivity(before)).add(batch)
        return { ...sum.toHistory(), batches: [...current.batches, id].slice(-MAX_BATCH_IDS) }
      }
      // An invalid record is reset, which loses only history.
      await records.update(KEY, SharedActivitySchema, change, { repair: true })
    },
    read: async () =>
      upgradeStoredActivity(
        (await records.read(KEY, SharedActivitySchema).catch(skipInvalidBucketRecord)) ?? NO_ACTIVITY,
      ),
  }
}

/** Runs in the background. */
export function copyAuditLineToBucket({ bucket, records, retryPolicy }: FleetStore, line: object): void {
  const [day = '', time = ''] = new Date(bucket.now()).toISOString().split('T')
  const key = ['audit', day, `${time.replace(/\D/g, '')}-${randomUUID()}`]
  retryPolicy.runInBackground(
    'copy a line of the audit log to the bucket',
    retryPolicy.retryUntilOutageTimeout(() => records.add(key, line)),
  )
}
