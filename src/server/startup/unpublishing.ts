import { setTimeout as sleep } from 'node:timers/promises'
import { settledWithin } from '../../base/concurrency/deadline.ts'
import { withStorageErrors } from '../../base/files/storage-error.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { formatItemAddress } from '../../terraform/protocol/item-address.ts'
import type { Operations } from '../admin/operations.ts'
import { Unpublisher } from '../in-house/unpublisher.ts'
import type { Activity } from '../operations/activity/activity.ts'
import { CachedCopies } from '../operations/maintenance/cached-copies.ts'
import type { OperationsParts } from './operations-parts.ts'

const TOPIC = 'unpublished'
const PAUSE_MS = 5_000
/** How long a mirror that starts waits for the tombstones, before it serves what it has cached. */
const START_WAIT_MS = 3_000

/** `unpublish`, and the work that finishes it after a crash and on other mirrors. */
export function createUnpublishing(parts: OperationsParts, activity: Activity) {
  const { inHouse, useCases, sharedStore, folder, pins, shutdown, log } = parts
  const { fleet } = useCases
  const unpublisher = new Unpublisher({
    origins: () => inHouse.all(),
    cache: new CachedCopies({ ...parts, ...useCases, deleteQuarantined: folder.deleteQuarantined }),
    fleet: fleet && {
      findDigests: (item) => fleet.copies.findDigests(item),
      remove: (...removal) => fleet.copies.remove(...removal),
      announce: async (name) => await sharedStore?.changes.announce(TOPIC, [name]),
    },
    pinsOf: (name) => pins.setsOf(name),
    now: fleet?.now ?? parts.now,
    log,
  })
  /** When the tombstones of each origin must be read again. */
  const dueAt = new Map<Hostname, number>()
  const failing = new Set<Hostname>()
  const follow = async (host: Hostname): Promise<void> => {
    dueAt.delete(host)
    await unpublisher.follow(host)
    // In a fleet, the change feed says when there is something new.
    dueAt.set(host, performance.now() + (sharedStore?.scanEveryMs ?? 0))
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
  sharedStore?.changes.follow(TOPIC, { changed: followAll, changedAll: followAll })
  const operation: Operations['unpublish'] = {
    async preview(item) {
      const preview = await withStorageErrors('read', item.address.hostname, () => unpublisher.preview(item))
      const { items } = await activity.listFetches({ address: formatItemAddress(item), limit: Infinity })
      const fetches = items.filter((each) => each.item.split(' ')[1] === item.version)
      return { ...preview, fetches, recording: activity.recordsCallers }
    },
    run: (item, options) =>
      withStorageErrors('unpublish from', item.address.hostname, () => unpublisher.unpublish(item, options)).then(
        (result) => ({ ...result, ...(fleet && { replica: fleet.replica }) }),
      ),
  }
  return {
    ...operation,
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
