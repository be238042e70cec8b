import { setTimeout as sleep } from 'node:timers/promises'
import type { UnpublishPreview, UnpublishResult } from '../../admin-api/publish.ts'
import { settledWithin } from '../../base/concurrency/deadline.ts'
import { withStorageErrors } from '../../base/files/storage-error.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { formatItemAddress, type ItemVersion } from '../../terraform/protocol/item-address.ts'
import type { ActivityRecorder } from '../operations/activity/activity-recorder.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import type { InHouseOriginSet } from './origins.ts'
import { type FleetUnpublishedVersionRemover, Unpublisher, type UnpublisherParts } from './unpublisher.ts'

const TOPIC = 'unpublished'
const PAUSE_MS = 5_000
/** How long a starting mirror waits for the tombstones, before it serves its cache. */
const START_WAIT_MS = 3_000

export interface UnpublishOperationParts extends Omit<UnpublisherParts, 'origins' | 'fleet' | 'withAnnouncement'> {
  readonly inHouse: InHouseOriginSet
  readonly activity: ActivityRecorder
  /** Undefined without other replicas. */
  readonly fleet:
    | { readonly replica: string; readonly store: FleetStore; readonly copies: FleetUnpublishedVersionRemover }
    | undefined
  readonly shutdown: AbortSignal
}

/** `unpublish`, and the work that finishes it after a crash and on other mirrors. */
export function createUnpublishOperation(parts: UnpublishOperationParts) {
  const { inHouse, activity, fleet, shutdown, log } = parts
  const unpublisher = new Unpublisher({
    ...parts,
    origins: () => inHouse.all(),
    fleet: fleet?.copies,
    withAnnouncement: (name, write) => fleet?.store.changes.withAnnouncement(TOPIC, [name], write) ?? write(),
  })
  /** When the tombstones of each origin must be read again. */
  const dueAt = new Map<Hostname, number>()
  const failing = new Set<Hostname>()
  const follow = async (host: Hostname): Promise<void> => {
    dueAt.delete(host)
    await unpublisher.follow(host)
    // In a fleet, the change feed reports new tombstones.
    dueAt.set(host, performance.now() + (fleet?.store.scanEveryMs ?? 0))
  }
  const forEachOrigin = async (work: (host: Hostname) => Promise<void>): Promise<void> => {
    const attempt = async (origin: Hostname): Promise<void> => {
      try {
        await work(origin)
        failing.delete(origin)
      } catch (err) {
        if (!failing.has(origin) && !shutdown.aborted)
          log.warn({ origin, err }, 'could not remove unpublished versions')
        failing.add(origin)
      }
    }
    await Promise.all([...inHouse.all().keys()].map(attempt))
  }
  const followAll = () => forEachOrigin(follow)
  fleet?.store.changes.follow(TOPIC, { changed: followAll, changedAll: followAll })
  return {
    async preview(item: ItemVersion): Promise<UnpublishPreview> {
      const preview = await withStorageErrors('read', item.address.hostname, () => unpublisher.preview(item))
      const address = formatItemAddress(item)
      const { items, coverage } = await activity.listFetches({ address, limit: Infinity })
      const fetches = items.filter((each) => each.item.toLowerCase() === `${address} ${item.version}`.toLowerCase())
      const recording = activity.recordsCallers
      return { ...preview, fetches, recording, ...(recording && { coverage }) }
    },
    run: (item: ItemVersion, options: { readonly forget: boolean }): Promise<UnpublishResult> =>
      withStorageErrors('unpublish from', item.address.hostname, () => unpublisher.unpublish(item, options)).then(
        (result) => ({ ...result, ...(fleet && { replica: fleet.replica }) }),
      ),
    /** Call it before anything is served. Never rejects. */
    recover: () => settledWithin(followAll(), START_WAIT_MS),
    /** Runs until the process stops. Never rejects. */
    async keepFollowing(): Promise<void> {
      do {
        await forEachOrigin(async (host) => {
          if (performance.now() >= (dueAt.get(host) ?? 0)) await follow(host)
          await unpublisher.finish(host)
        })
      } while (await sleep(PAUSE_MS, true, { signal: shutdown }).catch(() => false))
    },
  }
}
