import type { Bundle, ExportedRefs } from '../repository-copies.ts'
import { objectsOf, parseRefs, type Refs, releasesOf, withoutReplaced } from './refs.ts'

/**
 * The refs of an export: branches and moving tags are where they were warmed. `current` has the refs of the copy, which
 * are from `seenAt`. A ref that is held back has the date of its warm, so that it does not undo a later transfer.
 */
export function applyPinnedRefs(
  current: Refs,
  seenAt: number | undefined,
  { own, all }: ExportedRefs,
): { readonly refs: Refs } & Pick<Bundle, 'seenAt' | 'refDates'> {
  const commits = objectsOf(current, 'commit')
  const dates = new Map<string, number>()
  let refs = current
  for (const { ref, commit, isDefault, seenAt: warmedAt } of [...all, ...own]) {
    const pinned = parseRefs(`${commit} ${ref}`)
    if (ref === commit || releasesOf(pinned).size > 0) continue
    const isCurrent = commits.get(ref) === commit
    const others = withoutReplaced(refs, pinned)
    // An annotated tag that has not moved keeps its annotation.
    const tags = Array.from(pinned.tags, ([name, tag]) => [name, (isCurrent && current.tags.get(name)) || tag] as const)
    refs = {
      head: isDefault ? ref : refs.head,
      branches: new Map([...others.branches, ...pinned.branches]),
      tags: new Map([...others.tags, ...tags]),
    }
    const date = isCurrent || warmedAt === undefined ? seenAt : Date.parse(warmedAt)
    if (date !== undefined) dates.set(ref, date)
  }
  return {
    refs,
    seenAt: seenAt && Math.min(seenAt, ...own.flatMap(({ ref }) => dates.get(ref) ?? [])),
    refDates: dates.size === 0 ? undefined : Object.fromEntries(dates),
  }
}
