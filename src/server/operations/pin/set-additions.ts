import { toPinKey } from '../../cache/pins/pinned-item.ts'
import {
  listAddressesWithoutCall,
  type PinSetContents,
  type PinSetRecord,
  sortWarmedGitRefsOldestFirst,
} from '../../cache/pins/pinned-set.ts'

/** The latest commit of a ref wins. An address loses its calls if any part has it without a call. */
export function mergePinSetContents(parts: readonly PinSetContents[]): PinSetContents {
  const withUnknownRoots = new Set(parts.flatMap(listAddressesWithoutCall))
  return {
    items: parts.flatMap(({ items }) => items),
    refs: sortWarmedGitRefsOldestFirst(parts.flatMap(({ refs = [] }) => refs)),
    calls: parts.flatMap(({ calls = [] }) => calls).filter(({ address }) => !withUnknownRoots.has(toPinKey(address))),
  }
}

/** The set's `withoutFailedWarms` after `additions`, none of which may be from a failed warm. */
export function extendWithoutFailedWarms(
  before: PinSetRecord,
  additions: readonly PinSetContents[],
): PinSetContents | undefined {
  const known = before.withoutFailedWarms ?? (before.incomplete === undefined ? before : undefined)
  return known && mergePinSetContents([known, ...additions])
}
