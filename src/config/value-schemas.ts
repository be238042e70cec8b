import { resolve } from 'node:path'
import { z } from 'zod'
import { DAY_MS } from '../base/time-units.ts'
import { parseByteSize, parseDuration } from './units.ts'

/*
 * The kinds of values that the configuration has, as zod schemas. No message shows the value itself: it may be a secret
 * that was put into the wrong key.
 */

/** A section that may be left out, or left empty after its key. */
export function optionalSectionSchema<Shape extends z.core.$ZodLooseShape>(shape: Shape) {
  return nullAsEmptySchema(z.strictObject(shape)).prefault({})
}

/** `key:` with nothing after it means the same as `key: {}`. */
export function nullAsEmptySchema<Schema extends z.ZodType>(schema: Schema) {
  return z.preprocess((value) => value ?? {}, schema)
}

/** Rejects `key:` with no value. Where that would mean "no limit", the file was more likely truncated. */
export function nonNullSchema<Schema extends z.ZodType>(schema: Schema, expected: string) {
  return z.preprocess((value, context) => {
    if (value === null) context.addIssue({ code: 'custom', message: `this setting has no value; expected ${expected}` })
    return value
  }, schema)
}

/** A path, made absolute against `directory`. */
export function filePathSchema(directory: string) {
  return z
    .string()
    .min(1, { error: 'expected a path' })
    .regex(/^(?!~(\/|$))/, { error: '~ is expanded only by shells; write the full path' })
    .transform((path) => resolve(directory, path))
    .meta({ kind: 'path' })
}

export type FilePathSchema = ReturnType<typeof filePathSchema>

export function textSettingSchema() {
  return z.string().meta({ kind: 'text' })
}

/** Digits in quotes count too: `${env:PORT}` gives text. */
export function integerSettingSchema(minimum: number, maximum: number) {
  const error = `expected a whole number from ${minimum} to ${maximum}`
  const fromText = (value: unknown) => (typeof value === 'string' && /^\d+$/.test(value) ? Number(value) : value)
  return z
    .preprocess(fromText, z.int({ error }).min(minimum, { error }).max(maximum, { error }))
    .meta({ kind: `number, ${minimum} to ${maximum}` })
}

/** Also accepts quoted booleans, and older YAML's yes, no, on and off. */
export function booleanSettingSchema() {
  const fromText = (value: unknown) => {
    if (typeof value !== 'string') return value
    if (/^(?:true|yes|on)$/i.test(value)) return true
    if (/^(?:false|no|off)$/i.test(value)) return false
    return value
  }
  return z.preprocess(fromText, z.boolean({ error: 'expected true or false' })).meta({ kind: '`true` or `false`' })
}

/** One of these words, ignoring case. `others` are aliases. */
export function enumSettingSchema<const Words extends readonly [string, ...string[]]>(
  words: Words,
  others: Readonly<Record<string, Words[number]>> = {},
) {
  const findWord = (value: unknown) => {
    if (typeof value !== 'string') return value
    const word = value.toLowerCase()
    return words.find((each) => each.toLowerCase() === word) ?? others[word] ?? value
  }
  return z.preprocess(findWord, z.enum(words)).meta({ aliases: Object.keys(others) })
}

/** Accepts `false` for `off`. They are the same in other programs and in older YAML. */
export function falseAsOffSchema<Schema extends z.ZodType>(schema: Schema) {
  return z.preprocess((value) => (value === false ? 'off' : value), schema)
}

/** Milliseconds from text such as `5m`. */
export function durationSettingSchema(minimum: number, maximum: number) {
  const expected = 'a time such as 500ms, 30s, 5m, 24h or 7d'
  return quantity(parseDuration, { minimum, maximum }, { expected, explain: explainTime }).meta({ kind: 'time' })
}

/** Bytes from text such as `20GB`. */
export function sizeSettingSchema(minimum: number) {
  const limits = { minimum, maximum: Number.MAX_SAFE_INTEGER }
  const expected = 'a size such as 500kB, 20MB or 2GiB'
  return quantity(parseByteSize, limits, { expected, explain: explainSize }).meta({ kind: 'size' })
}

/** What else a time without a clear unit could mean, for the message. */
function explainTime(text: string): string {
  if (/^[\d.]+$/.test(text)) return '; a number alone could be seconds or milliseconds'
  return /^[\d.]+ ?M$/.test(text) ? '; M could be minutes (m) or months' : ''
}

function explainSize(text: string): string {
  if (/^[\d.]+$/.test(text)) return '; a number alone could be bytes or megabytes'
  const [, prefix] = /^[\d.]+ ?([kmgt])$/i.exec(text) ?? []
  return prefix === undefined ? '' : `; ${prefix} alone could be ${prefix}B (powers of 1000) or ${prefix}iB (of 1024)`
}

function quantity(
  parse: (text: string) => number | undefined,
  limits: { minimum: number; maximum: number },
  { expected, explain }: { expected: string; explain: (text: string) => string },
) {
  const error = `expected ${expected}`
  const schema = z.string({ error }).transform((text, context) => {
    const value = text === '0' ? 0 : parse(text)
    if (value !== undefined && value >= limits.minimum && value <= limits.maximum) return value
    const limit = value !== undefined && value > limits.maximum ? `, at most ${formatLimit(limits.maximum)}` : ''
    const minimum = limits.minimum > 1 ? `at least ${formatLimit(limits.minimum)}` : 'more than zero'
    const least = value !== undefined && value < limits.minimum ? `, ${minimum}` : ''
    const meanings = value === undefined ? explain(text) : ''
    context.addIssue({ code: 'custom', message: `${error}${limit}${least}${meanings}` })
    return z.NEVER
  })
  return z.preprocess((value) => (typeof value === 'number' ? String(value) : value), schema)
}

function formatLimit(milliseconds: number): string {
  return milliseconds >= DAY_MS ? `${milliseconds / DAY_MS}d` : `${milliseconds / 1000}s`
}

/** A bearer token that a header can carry. It is trimmed, because a Secret made from a file ends with a line break. */
export function bearerTokenSchema() {
  return z
    .string({ error: 'expected a token as text; put it in quotes' })
    .trim()
    .regex(/^[\x21-\x7e]+$/, { error: 'expected a token of printable ASCII characters without spaces' })
    .meta({ kind: 'text' })
}

/** User and password of HTTP basic authentication. Line breaks after either are dropped, but spaces count. */
export function basicAuthSchema() {
  return z
    .string({ error: "expected 'user:password'" })
    .overwrite((text) => text.replaceAll(/[\r\n]+(?=:|$)/g, ''))
    .regex(/^[^:\p{Cc}]+:[^\p{Cc}]*$/u, { error: "expected 'user:password'" })
    .meta({ kind: '`user:password`' })
}

/** A time, or `off`. */
export function durationOrOffSchema(minimum: number, maximum: number) {
  const error = 'expected off, or a time such as 24h or 7d'
  return falseAsOffSchema(z.union([z.literal('off'), durationSettingSchema(minimum, maximum)], { error })).meta({
    kind: 'time, or `off`',
  })
}
