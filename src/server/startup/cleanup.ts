import { settledWithin } from '../../base/concurrency/deadline.ts'
import { MirrorError } from '../../base/errors.ts'
import { parseTime } from '../../config/units.ts'
import type { Activity } from '../operations/activity/activity.ts'
import { Cleanup, type StoredItem } from '../operations/maintenance/cleanup.ts'
import type { Purge } from '../operations/maintenance/purge.ts'
import { NO_REPOSITORIES } from '../operations/repositories/repository-operations.ts'
import type { Mirror } from './assemble-mirror.ts'

/** How long a cleanup waits for the inventory and usage data to load after startup. */
const LOAD_MS = 120_000

/** Creates the cleanup of the data directory, or in a fleet of the bucket and all replicas. */
export function createCleanup(
  mirror: Mirror,
  { purge, activity, isImporting }: { purge: Purge; activity: Activity; isImporting: () => boolean },
): Cleanup {
  const { fleet, usage, pins, git, now, log } = mirror
  const shared = fleet?.sharePurge(purge)
  return new Cleanup({
    listStored: (signal) => listStored(mirror, signal),
    lastUseOf: (name) => Math.max(usage.of(name).lastUsedAt ?? 0, fleet?.usage.of(name).lastUsedAt ?? 0),
    inBatch: (work) => shared?.inBatch(work) ?? work((scope) => purge.purge(scope, { forget: false })),
    repositories: git?.operations ?? NO_REPOSITORIES,
    now: fleet?.now ?? now,
    isImporting,
    parseTime,
    activity,
    pins,
    log,
  })
}

async function listStored({ inventory, usage, fleet, git }: Mirror, signal: AbortSignal): Promise<StoredItem[]> {
  if (!(await settledWithin(Promise.all([inventory.whenReconciled(signal), usage.whenLoaded]), LOAD_MS))) {
    throw new MirrorError('OVERLOADED', 'the mirror is still reading what it has cached; try again later', {
      limit: 'startup',
    })
  }
  signal.throwIfAborted()
  const shared = await fleet?.inventory.contents(signal)
  await fleet?.pins.readAll()
  const copies = git === undefined ? [] : [...(await git.operations.all()), ...(shared?.copies ?? [])]
  const all = [
    ...inventory.all(),
    ...(shared?.items ?? []),
    ...copies.map(({ name, bytes, changedAt }) => ({ name, size: bytes, cachedAt: changedAt })),
  ]
  // If the bucket has an item too, the bucket's entry wins.
  return [...new Map(all.map((item) => [item.name, item])).values()].sort((a, b) => (a.name < b.name ? -1 : 1))
}
