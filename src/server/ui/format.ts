import { formatAge } from '../../base/age-text.ts'
import { pluralize } from '../../base/plural.ts'
import { DAY_MS, HOUR_MS } from '../../base/time-units.ts'

const MINUTE_MS = 60_000
const MONTHS = ['Jan', 'Feb', 'Mar', 'Apr', 'May', 'Jun', 'Jul', 'Aug', 'Sep', 'Oct', 'Nov', 'Dec']
const COMMON_FIRST_WORDS = new Set(
  [
    'a all an another each every its no none one only other some that the these this two your',
    'it nothing someone something there they you',
    'after as at because before by for if in not on since to too until when while with without',
    'add ask cannot check could give leave raise remove see set try use wait',
    'callers clients expected invalid reading subject treated unexpected unknown usage versions',
  ].flatMap((words) => words.split(' ')),
)

/** Milliseconds since 1970, or RFC 3339 text. All formats are in UTC. */
type Time = number | string

/** `Nov 26` */
export function formatMonthAndDay(time: Time): string {
  const date = new Date(time)
  return `${MONTHS[date.getUTCMonth()]} ${date.getUTCDate()}`
}

/** `Nov 26, 2026` */
export function formatDate(time: Time): string {
  return `${formatMonthAndDay(time)}, ${new Date(time).getUTCFullYear()}`
}

/** `09:41` */
export function formatTimeOfDay(time: Time): string {
  return new Date(time).toISOString().slice(11, 16)
}

/** `Today 09:41`, `Nov 26 09:41`, or with the year if it is long ago. */
export function formatDayAndTime(time: Time, now: number): string {
  return `${formatDay(time, now)} ${formatTimeOfDay(time)}`
}

function formatDay(time: Time, now: number): string {
  const days = Math.floor(now / DAY_MS) - Math.floor(new Date(time).getTime() / DAY_MS)
  if (days === 0) return 'Today'
  if (days === 1) return 'Yesterday'
  return days < 300 ? formatMonthAndDay(time) : formatDate(time)
}

/** `2 min ago`; `Never` for 0 and null. */
export function formatRelativeTime(time: Time | null, now: number): string {
  if (!time) return 'Never'
  return formatAge(now - new Date(time).getTime()).replace(/^[a-z]/, (letter) => letter.toUpperCase())
}

/** `40 s`, `3 min`, `5 h`, `12 days` */
export function formatDuration(ms: number): string {
  if (ms < MINUTE_MS) return `${Math.max(1, Math.round(ms / 1_000))} s`
  if (ms < HOUR_MS) return `${Math.floor(ms / MINUTE_MS)} min`
  return ms < 2 * DAY_MS ? `${Math.floor(ms / HOUR_MS)} h` : `${Math.floor(ms / DAY_MS)} days`
}

/** `1 version`, `1,284 versions`, `2 repositories` */
export function formatCountWithNoun(count: number, noun: string): string {
  return pluralize(count, noun, count.toLocaleString('en'))
}

/**
 * Turns the message of an error into a sentence. Any unusual first word keeps its case, because it may be the name of a
 * token, an identity or a host.
 */
export function formatAsSentence(text: string): string {
  const [firstWord = ''] = text.split(/[ ,]/, 1)
  const sentence = COMMON_FIRST_WORDS.has(firstWord) ? text.charAt(0).toUpperCase() + text.slice(1) : text
  return sentence.replace(/(?<![.?!])$/, '.')
}
