import { withEventLoopYields } from '../../../base/concurrency/event-loop.ts'
import type { ItemVersion } from '../../../terraform/protocol/item-address.ts'
import type { PinSetStore } from '../../cache/pins/pin-set-store.ts'
import { formatPinSets } from '../../cache/pins/pinned-set.ts'
import { shortRefName } from '../kinds/repository/cached-refs.ts'
import type { ExportContentParts } from './export-content.ts'
import type { ItemSelection } from './item-selection.ts'
import { isMovingRef, mayFollowBranch } from './moving-refs.ts'

/** The response drops a warning that does not fit in its header, so no line may grow without a limit. */
const MAX_SETS_IN_LINE = 10

type Parts = Pick<ExportContentParts, 'kinds'> & { readonly pins: Pick<PinSetStore, 'refsOf' | 'setsOf'> }

interface FileContents {
  readonly items: readonly { readonly id: ItemVersion; readonly name: string }[]
  readonly copies: readonly { readonly name: string }[]
}

/**
 * Names the other pin sets that use a branch or a moving tag in an export. Their commits do not matter, because the
 * other mirror may not have received what those sets were last warmed with. `details` say which set uses what.
 */
export async function warnOfSharedBranches(
  { items, copies }: FileContents,
  { pinSets, selection: { prefix, since } }: Pick<ItemSelection, 'pinSets' | 'selection'>,
  parts: Parts,
  limit: AbortSignal,
): Promise<{ summary: string[]; details: string[] }> {
  const hasEverySet = pinSets.isEmpty && prefix === '' && since === undefined
  if (hasEverySet) return { summary: [], details: [] }
  const listOtherSets = (name: string) => parts.pins.setsOf(name).filter((set) => !pinSets.has(set))
  const uses: { readonly set: string; readonly branch: string }[] = []
  for await (const { name } of withEventLoopYields(copies)) {
    for (const set of listOtherSets(name))
      uses.push(...listUsedBranches(name, set, parts).map((branch) => ({ set, branch })))
  }
  for await (const { id, name } of withEventLoopYields(items)) {
    const sets = listOtherSets(name)
    if (sets.length > 0 && (await mayFollowBranch(id, parts, limit)))
      uses.push(...sets.map((set) => ({ set, branch: `the branch behind ${name}` })))
  }
  return {
    summary: formatSets(uses).map(
      (sets) =>
        `this file can move branches or tags for ${sets}, whose jobs may then lack items; export and transfer ${sets} too`,
    ),
    details: [...Map.groupBy(uses, ({ branch }) => branch)].flatMap(([branch, users]) =>
      formatSets(users).map((sets) => `${branch} is used by ${sets}`),
    ),
  }
}

function listUsedBranches(repository: string, set: string, { pins }: Parts): string[] {
  const refs = pins.refsOf(repository, [set])
  // A set records no refs for a repository that was pinned by name, so its roots may use any.
  if (refs.length === 0) return [repository]
  return refs.filter(isMovingRef).map(({ ref }) => `${repository} ${shortRefName(ref)}`)
}

/** One phrase for each line. */
function formatSets(uses: readonly { readonly set: string }[]): string[] {
  const sets = [...new Set(uses.map(({ set }) => set))].sort()
  const lines = Map.groupBy(sets, (_, index) => Math.floor(index / MAX_SETS_IN_LINE))
  return Array.from(lines.values(), (names) => formatPinSets(names, MAX_SETS_IN_LINE))
}
