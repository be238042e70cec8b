const MAX_NAMED = 3

/** The mirror truncates long reasons, at a place that depends on the length of the item's name. */
const COMPARED_LENGTH = 300

/** Longer lists scroll the summary away. */
const MAX_CAUSES = 20

const UNEVALUATED_SUBJECT = /^.*? cannot be evaluated: /
const ADDRESS_WITH_CONSTRAINT = /^(\S+)(?: (?:latest|[~<>=!]+|\d[\w.+-]*,?))+: /
const ERROR_CODE_AT_END = /\([A-Z_]+\)$/
const HOST = /^\W*(?:git::)?(?:\w+:\/\/)?([^/.:]*[.:][^/]*)\//
const VERSION = /^\W*v?\d+\.\d+(?:\.\d+)?(?:[-+][\w.+-]*)?\W*$/
const PLATFORM = /^\W*(?:linux|darwin|windows|\w+bsd|solaris)_\w+\W*$/

/** A failed item, or something that is not covered. */
interface Failure {
  readonly reason?: string | undefined
  readonly code?: string | undefined
  readonly remedy?: string
}

/** Equal for failures that differ only in their items, such as all those of an outage. Hosts set causes apart. */
export function identifyCause({ reason = '', code, remedy }: Failure): string {
  const words = reason.replace(UNEVALUATED_SUBJECT, '').replace(ADDRESS_WITH_CONSTRAINT, omitConstraint).split(/\s+/)
  return JSON.stringify([words.flatMap(omitItemName).join(' ').slice(0, COMPARED_LENGTH), code, remedy])
}

/** Equal for failures that have the same error code and remedy, even if their details differ. */
function identifyKind({ reason = '', code = ERROR_CODE_AT_END.exec(reason)?.[0], remedy }: Failure): string {
  return JSON.stringify([code, remedy])
}

function omitConstraint(subject: string, address: string): string {
  return address.includes('/') ? `${address}: ` : subject
}

function omitItemName(word: string): string[] {
  if (word.includes('/')) return [HOST.exec(word)?.[1] ?? '']
  return VERSION.test(word) || PLATFORM.test(word) ? [] : [word]
}

/** In the order of their first failures. */
export function groupByCause<T extends Failure>(failures: readonly T[]): (readonly [T, ...T[]])[] {
  return [...Map.groupBy(failures, identifyCause).values()] as [T, ...T[]][]
}

/** The first groups, and the first of each kind, so that many syntax errors cannot hide a failed verification. */
export function limitCauses<Group extends readonly [Failure, ...Failure[]]>(groups: readonly Group[]): Group[] {
  const firstOfKind = new Set(
    Array.from(Map.groupBy(groups, ([first]) => identifyKind(first)).values(), ([group]) => group),
  )
  return groups.filter((group, index) => index < MAX_CAUSES || firstOfKind.has(group))
}

/** The lines below an explanation that name the other failures with that cause: all, unless a command lists them. */
export function formatSameCause(names: readonly string[], fullListCommand: string | undefined): string[] {
  if (names.length === 0) return []
  const shown = fullListCommand === undefined ? names : names.slice(0, MAX_NAMED)
  const rest = shown.length < names.length ? [`and others: ${fullListCommand}`] : []
  return [`    ${names.length} more with the same cause:`, ...[...shown, ...rest].map((line) => `      ${line}`)]
}
