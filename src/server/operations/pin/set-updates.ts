import { getCoveringPinKeys, normalizePinnedItemName, toPinKey } from '../../cache/pins/pinned-item.ts'
import {
  listAddressesWithoutCall,
  type PinSetContents,
  type PinSetRecord,
  type PinSetUpdateFunction,
  type StoredWarmedGitRef,
  sortWarmedGitRefsOldestFirst,
} from '../../cache/pins/pinned-set.ts'
import { findFailedJob, findIncomplete, type JobSummary } from './job-summary.ts'

export type UpdatedPinSet = ReturnType<PinSetUpdateFunction>

interface PinUpdate {
  readonly named: readonly string[]
  readonly jobs: readonly JobSummary[]
  readonly lacksOnlyBanned: boolean
  /** A set that was changed after this time keeps all that it has, because that change is the later decision. */
  readonly requestedAt: string | undefined
}

/** Replaces the set, or adds to it if a job may only add. */
export function applyPinUpdate(
  before: PinSetRecord,
  { named, jobs, lacksOnlyBanned, requestedAt }: PinUpdate,
): UpdatedPinSet {
  const listAdditions = (some: readonly JobSummary[]) => [{ items: [...named] }, ...some.map(({ cached }) => cached)]
  const contents = mergePinSetContents(listAdditions(jobs))
  const { items, refs = [] } = contents
  const failedJob = findFailedJob(jobs, before.failedJob)
  const isOvertaken = requestedAt !== undefined && before.updatedAt > requestedAt
  const replaces = !isOvertaken && jobs.every((job) => job.replaces)
  if (replaces) return { ...contents, failedJob, dropped: listDropped(before, items, refs) }

  // What failed may be just what a new version or commit needs. But no client would get a banned item anyway.
  const failedJobs = lacksOnlyBanned ? [] : jobs.filter(({ isPartialFailure }) => isPartialFailure)
  const exportable = listAdditions(jobs.filter((job) => !failedJobs.includes(job)))
  const { incomplete, lacking } = findIncomplete(jobs)
  const hasBeenIncomplete = incomplete !== undefined || before.withoutFailedWarms !== undefined
  const added = {
    ...mergePinSetContents([before, contents]),
    withoutFailedWarms: hasBeenIncomplete ? extendWithoutFailedWarms(before, exportable) : undefined,
    incomplete,
    failedJob,
  }
  if (isOvertaken) {
    const cause = incomplete === undefined ? before : { incomplete, lacking }
    return { ...added, incomplete: cause.incomplete, lacking: cause.lacking }
  }

  const earlier = before.refs ?? []
  const keepsCommits = failedJobs.some(({ lacksRequiredItem }) => lacksRequiredItem)
  if (!keepsCommits) return { ...added, refs: [...earlier, ...refs], lacking }
  // An export accepts the set once all of `lacking` is banned, and would then deliver the earlier commits.
  return { ...added, refs: [...refs, ...earlier], lacking: hasMovedRef(earlier, refs) ? undefined : lacking }
}

/** For failed jobs that add nothing. */
export function markPinSetIncomplete(before: PinSetRecord, jobs: readonly JobSummary[]): UpdatedPinSet {
  return {
    ...before,
    ...findIncomplete(jobs),
    withoutFailedWarms: extendWithoutFailedWarms(before, []),
    failedJob: findFailedJob(jobs, before.failedJob),
    dropped: undefined,
  }
}

/** Applies `change` both to the items and to those that a strict export takes. An added item counts as named. */
export function editPinnedItems(before: PinSetRecord, change: (items: readonly string[]) => string[]): UpdatedPinSet {
  const edit = (contents: PinSetContents): PinSetContents => {
    const items = change(contents.items)
    const known = new Set(contents.items)
    const named = { items: items.filter((item) => !known.has(item)) }
    return { ...mergePinSetContents([contents, named]), items }
  }
  const withoutFailedWarms = before.withoutFailedWarms && edit(before.withoutFailedWarms)
  return { ...before, ...edit(before), withoutFailedWarms, dropped: undefined }
}

/** The latest commit of a ref wins. An address loses its calls if any part has it without a call. */
function mergePinSetContents(parts: readonly PinSetContents[]): PinSetContents {
  const withUnknownRoots = new Set(parts.flatMap(listAddressesWithoutCall))
  return {
    items: parts.flatMap(({ items }) => items),
    refs: sortWarmedGitRefsOldestFirst(parts.flatMap(({ refs = [] }) => refs)),
    calls: parts.flatMap(({ calls = [] }) => calls).filter(({ address }) => !withUnknownRoots.has(toPinKey(address))),
  }
}

/** The set's `withoutFailedWarms` after `additions`, none of which may be from a failed warm. */
function extendWithoutFailedWarms(
  before: PinSetRecord,
  additions: readonly PinSetContents[],
): PinSetContents | undefined {
  const known = before.withoutFailedWarms ?? (before.incomplete === undefined ? before : undefined)
  return known && mergePinSetContents([known, ...additions])
}

function hasMovedRef(earlier: readonly StoredWarmedGitRef[], refs: readonly StoredWarmedGitRef[]): boolean {
  const commits = new Map(refs.map(({ repository, ref, commit }) => [`${repository} ${ref}`, commit]))
  return earlier.some(({ repository, ref, commit }) => (commits.get(`${repository} ${ref}`) ?? commit) !== commit)
}

/** The items that a set loses, and the git refs that it loses of the repositories that stay. */
function listDropped(before: PinSetRecord, items: readonly string[], refs: readonly StoredWarmedGitRef[]): string[] {
  const keys = new Set(items.map(normalizePinnedItemName).map(toPinKey))
  const stays = (item: string) => getCoveringPinKeys(item).some((key) => keys.has(key))
  const lostRefs = (before.refs ?? []).filter(
    ({ repository, ref }) =>
      stays(repository) && !refs.some((each) => each.repository === repository && each.ref === ref),
  )
  return [...before.items.filter((item) => !stays(item)), ...lostRefs.map((each) => `${each.repository} ${each.ref}`)]
}
