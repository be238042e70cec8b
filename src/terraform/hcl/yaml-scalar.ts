/** The value of a YAML scalar in clients, and the standard tags that leave that value as it is. */
export interface ResolvedYamlScalar {
  readonly value: string | number | boolean | null
  readonly tags: readonly string[]
}

const NULL = /^(?:|~|[Nn]ull|NULL)$/
/** Clients use the booleans of YAML 1.1, and the numbers of YAML 1.2. */
const TRUE = /^(?:[Yy]|[Yy]es|YES|[Tt]rue|TRUE|[Oo]n|ON)$/
const FALSE = /^(?:[Nn]|[Nn]o|NO|[Ff]alse|FALSE|[Oo]ff|OFF)$/
const DECIMAL = /^[-+]?(?:\.\d+|\d+(?:\.\d*)?)(?:[eE][-+]?\d+)?$/
const OCTAL_OR_HEX = /^0(?:o[0-7]+|x[\da-fA-F]+)$/
const INFINITY = /^[-+]?\.(?:[Ii]nf|INF)$/
const NOT_A_NUMBER = /^\.(?:nan|NaN|NAN)$/
const NUMBER_TAGS = ['int', 'float']
const DATE = /^(\d{4})-(\d\d?)-(\d\d?)(?:([Tt]| +)(\d\d?):(\d\d?):(\d\d?)(?:[.,]\d+)?(Z|[-+]\d\d:\d\d)?)?$/

/** Resolves a scalar without quotes as go-cty-yaml does. Returns undefined if clients reject it. */
export function resolveYamlScalar(text: string): ResolvedYamlScalar | undefined {
  if (NULL.test(text)) return { value: null, tags: ['null'] }
  if (TRUE.test(text)) return { value: true, tags: ['bool'] }
  if (FALSE.test(text)) return { value: false, tags: ['bool'] }
  if (NOT_A_NUMBER.test(text)) return undefined
  if (INFINITY.test(text)) return { value: text.startsWith('-') ? -Infinity : Infinity, tags: NUMBER_TAGS }
  if (DECIMAL.test(text)) return { value: Number(text), tags: NUMBER_TAGS }
  if (OCTAL_OR_HEX.test(text)) return BigInt(text) < 2n ** 64n ? { value: Number(text), tags: NUMBER_TAGS } : undefined
  const timestamp = normalizeTimestamp(text)
  return timestamp === undefined ? { value: text, tags: [] } : { value: timestamp, tags: ['timestamp'] }
}

/** Clients rewrite a date in the form of RFC 3339, without fractions of a second. Undefined for any other text. */
function normalizeTimestamp(text: string): string | undefined {
  const match = DATE.exec(text)
  if (match === null) return undefined
  const [, year, month, day, separator = ' ', hour, minute, second, zone] = match
  const needsZone = separator.toUpperCase() === 'T'
  if (needsZone !== (zone !== undefined)) return undefined
  const pad = (digits = '') => digits.padStart(2, '0')
  const local = `${year}-${pad(month)}-${pad(day)}T${pad(hour)}:${pad(minute)}:${pad(second)}`
  // `Date` would turn February 30 into a day in March.
  const exists = new Date(`${local}Z`).toJSON()?.startsWith(local)
  if (!exists) return undefined
  const isUtc = zone === undefined || zone.endsWith('00:00')
  return local + (isUtc ? 'Z' : zone)
}
