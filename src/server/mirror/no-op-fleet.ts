import type { FleetVersionSource } from './fleet-versions.ts'
import type { FleetModuleSync } from './modules/module-fleet.ts'
import type { FleetArchiveSync, FleetReleaseSync } from './providers/provider-fleet.ts'
import type { FleetVersionDateSync } from './visibility/version-date-store.ts'

const noop = async (): Promise<undefined> => undefined

const versions: FleetVersionSource<unknown, never> = {
  freshUntil: () => Infinity,
  unlisted: async () => ({ entries: [] }),
  all: async () => ({ entries: [] }),
}

const releases: FleetReleaseSync = {
  syncAndLookUp: (_id, _context, lookUp) => lookUp(),
  invalidate: () => false,
  checked() {},
  hasArchive: () => false,
  storedPlatforms: () => [],
}

const archives: FleetArchiveSync = {
  prepare: noop,
  wasFetched: async () => false,
  replicate: async () => ({ uploadEarly() {}, freeze: noop, publishInBackground() {}, [Symbol.dispose]() {} }),
  publish: noop,
}

const modules: FleetModuleSync = {
  fetch: (_id, { locate }) => locate().then((fetchFiles) => fetchFiles()),
  record: noop,
  find: noop,
  obtain: noop,
  publish: noop,
  used() {},
}

const history: FleetVersionDateSync = { isDue: () => false, exchange: async (_key, own, { change }) => change(own) }

/** Stands in for the fleet on a single mirror, so that the use cases need no special case. */
export const NO_OP_FLEET = {
  providerVersions: versions,
  moduleVersions: versions,
  releases,
  archives,
  modules,
  history,
}
