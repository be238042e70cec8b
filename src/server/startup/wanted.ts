import { hasErrorCode } from '../../base/errors.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { parseRepositoryFromGitSource } from '../../terraform/protocol/repository-address.ts'
import { cachedRefLacksDirectory } from '../operations/wanted/lacks-directory.ts'
import { type WantedListStore, WantedListTracker } from '../operations/wanted/wanted.ts'
import { StoredWantedList } from '../operations/wanted/wanted-entry.ts'
import type { RecordStore } from '../store/record-store.ts'
import type { AssembledMirror } from './assemble-mirror.ts'

const KEY = ['wanted']

/** Opens the wanted list, in the state directory or in a fleet's bucket. The caller closes the result. */
export function openWantedList({
  config,
  fleet,
  state,
  listContents,
  git,
  inHouse,
  access,
  view,
  now,
  log,
}: AssembledMirror): WantedListTracker {
  return new WantedListTracker({
    store: fleet?.wanted ?? createLocalStore(state.records),
    async listCached(signal) {
      const { items, copies } = await listContents(signal)
      return [...items, ...copies].map(({ name }) => name)
    },
    async hasCall(name, { version: ref, directory }, signal) {
      const address = parseRepositoryFromGitSource(name)
      try {
        if (!(await git?.repositories.hasRef(view, address, ref, signal))) return false
        return !(await cachedRefLacksDirectory(git?.operations, { address, ref, directory }, signal))
      } catch (error) {
        if (isGone(error)) return false
        throw error
      }
    },
    isInHouse: (address) => inHouse.find(address.slice(0, address.indexOf('/')) as Hostname) !== undefined,
    clientView: () => access.views.get(undefined),
    recordsCallers: config.history.callers,
    now: fleet?.now ?? now,
    log,
  })
}

/** A repository can be purged after it was listed. */
function isGone(error: unknown): boolean {
  return hasErrorCode(error, 'NOT_CACHED', 'MODULE_NOT_FOUND')
}

function createLocalStore(records: RecordStore): WantedListStore {
  return async (change) => {
    const stored = StoredWantedList.safeParse(await records.get(KEY)).data?.wants ?? []
    const wants = change(stored)
    if (wants !== undefined) await records.put(KEY, { wants })
    return wants ?? stored
  }
}
