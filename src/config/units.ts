const SIZE = /^(\d+(?:\.\d+)?) ?(?:([kmgt])(?:(i)b?|b)|b)$/i
const PREFIXES = ['', 'k', 'm', 'g', 't']
const TIME_PART = /(\d+(?:\.\d+)?) ?([a-z]+)(?: |$|(?=\d))/iy
const MILLISECONDS: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 }
/** Aliases of the units. */
const LONG_UNITS: Readonly<Record<string, string>> = {
  sec: 's',
  secs: 's',
  second: 's',
  seconds: 's',
  min: 'm',
  mins: 'm',
  minute: 'm',
  minutes: 'm',
  hr: 'h',
  hrs: 'h',
  hour: 'h',
  hours: 'h',
  day: 'd',
  days: 'd',
}
const WEEK = /^(?:w|weeks?)$/
/** Longer input is rejected. */
const MAX_LENGTH = 64

/**
 * Parses a number and a case-insensitive unit into bytes: `20GB` (powers of 1000), or `20GiB` and `20Gi` (powers of
 * 1024). Undefined for anything else, including the ambiguous `20G` and a number without a unit.
 */
export function parseByteSize(text: string): number | undefined {
  if (text.length > MAX_LENGTH) return undefined
  const [, number, prefix = '', binary] = SIZE.exec(text) ?? []
  if (number === undefined) return undefined
  const base = binary === undefined ? 1000 : 1024
  return toSafeInteger(Number(number) * base ** PREFIXES.indexOf(prefix.toLowerCase()))
}

/**
 * Parses a duration into milliseconds: `500ms`, `30s`, `5m` or `5 min`, `24h`, `7d`, `2w`, or several parts, largest
 * first: `1h30m`. Undefined for anything else, including `5M`, which may mean months, and a number without a unit.
 */
export function parseDuration(text: string): number | undefined {
  if (text.length > MAX_LENGTH) return undefined
  let sum = 0
  let smallest = Number.POSITIVE_INFINITY
  let end = 0
  for (const part = new RegExp(TIME_PART); end < text.length; end = part.lastIndex) {
    const [, number, word = ''] = part.exec(text) ?? []
    const unit = word === 'M' ? Number.NaN : findUnit(word.toLowerCase())
    if (number === undefined || !(unit < smallest)) return undefined
    sum += Number(number) * unit
    smallest = unit
  }
  return text === '' || text.endsWith(' ') ? undefined : toSafeInteger(sum)
}

/** The inverse of `parseDuration`, in the largest unit that leaves no remainder: `3d`, `90m`. */
export function formatExactDuration(ms: number): string {
  const [unit, size] = Object.entries(MILLISECONDS).findLast(([, each]) => ms % each === 0) ?? ['ms', 1]
  return `${ms / size}${unit}`
}

/** The inverse of `parseByteSize`, in the largest unit that leaves no remainder: `20GB`, `512MiB`. */
export function formatExactByteSize(bytes: number): string {
  const units = ['TB', 'TiB', 'GB', 'GiB', 'MB', 'MiB', 'kB', 'KiB']
  const sizeOf = (unit: string): number => parseByteSize(`1${unit}`) ?? 1
  const unit = units.find((each) => bytes > 0 && bytes % sizeOf(each) === 0) ?? 'B'
  return `${bytes / sizeOf(unit)}${unit}`
}

function findUnit(word: string): number {
  if (WEEK.test(word)) return 7 * 86_400_000
  return MILLISECONDS[LONG_UNITS[word] ?? word] ?? Number.NaN
}

function toSafeInteger(value: number): number | undefined {
  const whole = Math.round(value)
  return Number.isSafeInteger(whole) ? whole : undefined
}
