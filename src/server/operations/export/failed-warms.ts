import { getOrCompute } from '../../../base/get-or-compute.ts'
import { listFirst } from '../../../base/list-first.ts'
import { getCoveringPinKeys, toPinKey } from '../../cache/pins/pinned-item.ts'
import { listRefsOfSets, type PinSetRecord } from '../../cache/pins/pinned-set.ts'
import type { CallerPolicyFilter } from '../../mirror/view.ts'
import { findBannedName } from '../gaps/banned-names.ts'
import type { PinSetLookup, PinSetSelection } from './pin-set-selection.ts'

const MAX_NAMED_ITEMS = 3

interface PinSetView {
  readonly set: PinSetRecord
  /** The keys of its items, if it has fewer than the stored set. */
  readonly keys?: ReadonlySet<string>
}

/**
 * Shows each pin set without what only its failed warms have added. That may be half of an upgrade, which the roots of
 * other sets would then choose.
 */
export function hideFailedWarms(pins: PinSetLookup, filter: CallerPolicyFilter | undefined): PinSetLookup {
  const views = new Map<PinSetRecord, PinSetView>()
  const find = (name: string) => {
    const set = pins.get(name)
    return set && getOrCompute(views, set, () => createView(set, filter))
  }
  const get = (name: string) => find(name)?.set
  const setsOf = (item: string) =>
    pins.setsOf(item).filter((name) => {
      const keys = find(name)?.keys
      return keys === undefined || getCoveringPinKeys(item).some((key) => keys.has(key))
    })
  return {
    damaged: pins.damaged,
    notFoundError: (name) => pins.notFoundError(name),
    get,
    list: () => pins.list().flatMap(({ name }) => get(name) ?? []),
    setsOf,
    refsOf: (repository, sets = setsOf(repository)) => listRefsOfSets(repository, sets.map(get)),
  }
}

/** One sentence for each selected set that has items which the export leaves out. `pins` has the sets in full. */
export function describeHeldBackItems(selection: PinSetSelection, pins: PinSetLookup): string[] {
  return selection.sets.flatMap(({ name, withoutFailedWarms }) => {
    const items = withoutFailedWarms && pins.get(name)?.items
    const held = items?.filter((item) => !selection.allows(item)) ?? []
    if (held.length === 0) return []
    return `left out what only a failed warm of the pin set ${name} has added: ${listFirst(held, MAX_NAMED_ITEMS)}`
  })
}

function createView(set: PinSetRecord, filter: CallerPolicyFilter | undefined): PinSetView {
  const { withoutFailedWarms, lacking } = set
  // A warm does not count as failed if it lacks only banned items, even if their bans came later.
  const wasBannedSince = lacking?.wereBanned === false && lacking.items.every((item) => findBannedName(filter, item))
  if (withoutFailedWarms === undefined || wasBannedSince) return { set }
  const { items, refs, calls } = withoutFailedWarms
  return { set: { ...set, items, refs, calls }, keys: new Set(items.map(toPinKey)) }
}
