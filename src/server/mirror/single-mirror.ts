import type { FleetVersions } from './fleet-versions.ts'
import type { FleetModules } from './modules/module-fleet.ts'
import type { FleetArchives, FleetReleases } from './providers/provider-fleet.ts'
import type { FleetHistory } from './visibility/version-history.ts'

const nothing = async (): Promise<undefined> => undefined

const versions: FleetVersions<unknown, never> = {
  freshForMs: Infinity,
  unlisted: async () => [],
  all: async () => ({ entries: [] }),
}

const releases: FleetReleases = {
  consult: (_id, _call, lookUp) => lookUp(),
  doubt: () => false,
  checked() {},
  hasArchive: () => false,
}

const archives: FleetArchives = {
  prepare: nothing,
  replicate: async () => ({ uploadEarly() {}, freeze: nothing, publishInBackground() {}, [Symbol.dispose]() {} }),
  publish: nothing,
}

const modules: FleetModules = {
  fetch: (_id, { locate }) => locate().then((fetchFiles) => fetchFiles()),
  keep: nothing,
  find: nothing,
  obtain: nothing,
  publish: nothing,
  used() {},
}

const history: FleetHistory = { isDue: () => false, exchange: async (_key, own, { change }) => change(own) }

/** The fleet of a mirror without other replicas, so that the use cases need not tell the two apart. */
export const SINGLE_MIRROR = {
  providerVersions: versions,
  moduleVersions: versions,
  releases,
  archives,
  modules,
  history,
}
