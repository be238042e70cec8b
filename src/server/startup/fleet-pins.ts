import type { PinSet } from '../../admin-api/changes.ts'
import type { DeepReadonly } from '../../admin-api/common.ts'
import type { AdminOperations } from '../admin/operations.ts'
import type { PinSetOperations } from '../operations/pin/pins.ts'
import type { AssembledMirror } from './assemble-mirror.ts'

/** In a fleet, operators see how much a pin set protects in the bucket. Jobs need no totals, and use `local`. */
export function addFleetPinTotals(
  { fleet, inventory, git }: AssembledMirror,
  local: PinSetOperations,
): AdminOperations['pins'] {
  if (fleet === undefined) return local
  const listLocal = async () => {
    const clones = (await git?.operations.all()) ?? []
    return [...inventory.all(), ...clones.map(({ name, bytes }) => ({ name, size: bytes }))]
  }
  const count = async (set: DeepReadonly<PinSet>) => (await fleet.countPinned([set], listLocal))[0] ?? set
  return {
    async list(query) {
      const page = await local.list(query)
      return { ...page, items: await fleet.countPinned(page.items, listLocal) }
    },
    get: async (name) => count(await local.get(name)),
    put: async (...request) => count(await local.put(...request)),
    edit: (...request) => local.edit(...request),
    delete: (...request) => local.delete(...request),
  }
}
