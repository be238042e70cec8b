import { listFirst } from '../../../base/list-first.ts'
import {
  type BanList,
  describeBanReasons,
  describeBanRules,
  hasBans,
  selectNewestBanLists,
} from '../../policy/ban-list.ts'

const MAX_CHANGES = 100
const MAX_NAMED = 5

/** Sentences about the bans of one export. */
export interface BanReport {
  /** What clients now get or no longer get. */
  readonly changes: readonly string[]
  /** Which bans have no effect, and why. */
  readonly notices: readonly string[]
}

/** What the lists of an export change at a mirror that has kept the lists `known`. */
export function describeBanChanges(
  imported: readonly BanList[],
  { known, ignored }: { known: readonly BanList[]; ignored: readonly string[] },
): BanReport {
  const knownByMirror = new Map(known.map((list) => [list.mirror, list]))
  const changes: string[][] = []
  const notices: string[] = []
  for (const list of selectNewestBanLists(imported)) {
    const { mirror } = list
    const previous = knownByMirror.get(mirror)
    const differences = compare(list, previous)
    const isOutdated = previous !== undefined && !selectNewestBanLists([previous, list]).includes(list)
    if (ignored.includes(mirror)) {
      if (hasBans(list)) notices.push(`the bans of mirror ${mirror} do not apply, because ignoreBansFrom has its ID`)
    } else if (!isOutdated) {
      changes.push(differences)
    } else if (differences.length > 0) {
      notices.push(
        `the bans of mirror ${mirror} stay as it exported them at ${previous.exportedAt}; this file is older`,
      )
    }
  }
  const isFromNewMirror = imported.some(({ mirror }) => !knownByMirror.has(mirror))
  const unrelated = known.filter(({ mirror }) => !imported.some((list) => list.mirror === mirror))
  if (isFromNewMirror) notices.push(...remindOfOtherBans(unrelated.filter(({ mirror }) => !ignored.includes(mirror))))
  return { changes: truncate(changes.flat()), notices: truncate(notices) }
}

/** What an online mirror says instead. It has a policy of its own, and may never get the file that lifts a ban. */
export function describeUnappliedBans(imported: readonly BanList[]): BanReport {
  const notices = imported.filter(hasBans).map((list) => {
    const rules = listFirst([...describeBanRules(list).values()], MAX_NAMED)
    return `an online mirror does not apply imported bans; to apply those of mirror ${list.mirror}, add them to "policy": ${rules}`
  })
  return { changes: [], notices: truncate(notices) }
}

function compare(list: BanList, previous: BanList | undefined): string[] {
  const before = previous === undefined ? new Map<string, string>() : describeBanRules(previous)
  const after = describeBanRules(list)
  const [reasonsBefore, reasons] = [previous && describeBanReasons(previous), describeBanReasons(list)]
  const differences: string[] = []
  for (const [key, rule] of after) {
    const earlier = before.get(key)
    const reason = reasons.get(key)
    const why = reason === undefined ? '' : `; reason: ${reason}`
    if (earlier === undefined) differences.push(`added a ban: ${rule}${why}`)
    else if (earlier !== rule) differences.push(`changed a ban: ${rule} (before: ${earlier})${why}`)
    else if (reason !== reasonsBefore?.get(key))
      differences.push(`${reason === undefined ? 'removed' : 'changed'} the reason of a ban: ${rule}${why}`)
  }
  for (const [key, rule] of before) if (!after.has(key)) differences.push(`lifted a ban: ${rule}`)
  return differences.map((difference) => `mirror ${list.mirror} ${difference}`)
}

/** A mirror that has lost its state has a new ID, so its exports cannot lift its earlier bans. */
function remindOfOtherBans(lists: readonly BanList[]): string[] {
  return lists
    .filter(hasBans)
    .map(
      ({ mirror, exportedAt }) =>
        `this file is from a new mirror, so the bans that mirror ${mirror} exported at ${exportedAt} still apply; if that mirror was replaced, add its ID to ignoreBansFrom`,
    )
}

function truncate(lines: readonly string[]): readonly string[] {
  const more = lines.length - MAX_CHANGES
  return more > 0 ? [...lines.slice(0, MAX_CHANGES), `and ${more} more like these`] : lines
}
