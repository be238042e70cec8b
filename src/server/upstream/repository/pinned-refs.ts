import type { GitBundleInfo, PinnedRefsForExport } from '../git-repository-store.ts'
import {
  type GitBranchesAndTags,
  getReleaseTags,
  mapRefsToObjectIds,
  parseBranchesAndTags,
  withoutConflictingRefs,
} from './refs.ts'

/**
 * The refs of an export: branches and moving tags are where they were warmed. `current` has the refs of the copy, which
 * are from `seenAt`. A ref that is held back has the date of its warm, so that it does not undo a later transfer.
 */
export function computePinnedExportRefs(
  current: GitBranchesAndTags,
  seenAt: number | undefined,
  { own, all }: PinnedRefsForExport,
): { readonly refs: GitBranchesAndTags } & Pick<GitBundleInfo, 'seenAt' | 'refDates'> {
  const commits = mapRefsToObjectIds(current, 'commit')
  const dates = new Map<string, number | undefined>()
  let refs = current
  for (const { ref, commit, isDefault, seenAt: warmedAt } of [...all, ...own]) {
    const pinned = parseBranchesAndTags(`${commit} ${ref}`)
    if (ref === commit || getReleaseTags(pinned).size > 0) continue
    const isCurrent = commits.get(ref) === commit
    const others = withoutConflictingRefs(refs, pinned)
    // An annotated tag that has not moved keeps its annotation.
    const tags = Array.from(pinned.tags, ([name, tag]) => [name, (isCurrent && current.tags.get(name)) || tag] as const)
    refs = {
      head: isDefault ? ref : refs.head,
      branches: new Map([...others.branches, ...pinned.branches]),
      tags: new Map([...others.tags, ...tags]),
    }
    const date = warmedAt === undefined ? seenAt : Date.parse(warmedAt)
    dates.set(ref, isCurrent ? seenAt : date)
    if (isDefault) dates.set('HEAD', ref === current.head ? seenAt : date)
  }
  if (seenAt === undefined || dates.size === 0) return { refs, seenAt }
  // With today's date, this export would take precedence over the export of a later warm.
  const isHeldBack = own.some(
    ({ ref, isDefault }) => (dates.get(ref) ?? seenAt) < seenAt || (isDefault && ref !== current.head),
  )
  const lastWarm = own.at(-1)?.seenAt
  return {
    refs,
    seenAt: isHeldBack && lastWarm !== undefined ? Date.parse(lastWarm) : seenAt,
    refDates: Object.fromEntries(Array.from(dates, ([ref, date = seenAt]) => [ref, date])),
  }
}
