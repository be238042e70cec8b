import type { FleetVersions } from './fleet-versions.ts'
import type { FleetModules } from './modules/module-fleet.ts'
import type { FleetArchives, FleetReleases } from './providers/provider-fleet.ts'
import type { FleetHistory } from './visibility/version-history.ts'

const noop = async (): Promise<undefined> => undefined

const versions: FleetVersions<unknown, never> = {
  freshForMs: Infinity,
  unlisted: async () => [],
  all: async () => ({ entries: [] }),
}

const releases: FleetReleases = {
  syncAndLookUp: (_id, _context, lookUp) => lookUp(),
  invalidate: () => false,
  checked() {},
  hasArchive: () => false,
}

const archives: FleetArchives = {
  prepare: noop,
  replicate: async () => ({ uploadEarly() {}, freeze: noop, publishInBackground() {}, [Symbol.dispose]() {} }),
  publish: noop,
}

const modules: FleetModules = {
  fetch: (_id, { locate }) => locate().then((fetchFiles) => fetchFiles()),
  record: noop,
  find: noop,
  obtain: noop,
  publish: noop,
  used() {},
}

const history: FleetHistory = { isDue: () => false, exchange: async (_key, own, { change }) => change(own) }

/** Stands in for the fleet on a single mirror, so that the use cases need no special case. */
export const SINGLE_MIRROR = {
  providerVersions: versions,
  moduleVersions: versions,
  releases,
  archives,
  modules,
  history,
}
