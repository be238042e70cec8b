import { z } from 'zod'
import { redactConfig } from './redact-config.ts'
import { type Config, createConfigSectionsSchema } from './schema.ts'
import { findSchemaAtPath } from './schema-path.ts'
import { formatExactByteSize, formatExactDuration } from './units.ts'

/** The configuration as it would be written in a file, with every default. Secrets are masked. */
export function listEffectiveSettings(config: Config): unknown {
  const sections = createConfigSectionsSchema('/')
  const described = { ...Object(redactConfig(config)), ...(config.isAuthOff && { auth: 'off' }) }
  const ordered = Object.keys(sections.shape).flatMap((key) => (key in described ? [[key, described[key]]] : []))
  return toSetting(Object.fromEntries(ordered), sections)
}

function toSetting(value: unknown, schema: z.core.$ZodType | undefined): unknown {
  if (schema === undefined) return value
  const kind = getValueKind(schema)
  if (typeof value === 'number') {
    if (kind.startsWith('time')) return toTime(value)
    if (kind.startsWith('size')) return formatExactByteSize(value)
    return kind.startsWith('date') ? new Date(value).toISOString() : value
  }
  if (typeof value !== 'object' || value === null) return value
  if (!Array.isArray(value)) {
    return Object.fromEntries(
      Object.entries(value).map(([key, item]) => [key, toSetting(item, findSchemaAtPath(schema, [key]))]),
    )
  }
  if (!kind.startsWith('pattern:')) return value.map((item) => toSetting(item, findSchemaAtPath(schema, [0])))
  if (kind === 'pattern: time')
    return Object.fromEntries(
      value.map(({ pattern, version = '', age }) => [`${pattern} ${version}`.trim(), toTime(age)]),
    )
  if (kind === 'pattern: constraint') return toVersionsSetting(value)
  return Object.fromEntries(value.map(({ pattern, keys }) => [pattern, keys]))
}

function toVersionsSetting(rules: readonly { pattern: string; constraint: string; reason?: string }[]): unknown {
  const entries = [...Map.groupBy(rules, ({ pattern }) => pattern)].map(([pattern, group]) => {
    const written = group.map(({ constraint, reason }) => (reason === undefined ? constraint : { constraint, reason }))
    return [pattern, written.length === 1 ? written[0] : written]
  })
  return Object.fromEntries(entries)
}

function toTime(ms: number): string {
  return ms === 0 ? '0s' : formatExactDuration(ms)
}

/** The kind of value that the reference shows for a setting, such as `time`. */
function getValueKind(schema: z.core.$ZodType): string {
  const isWrapper = schema instanceof z.ZodPrefault || schema instanceof z.ZodExactOptional
  return String(z.globalRegistry.get(schema)?.kind ?? (isWrapper ? getValueKind(schema.unwrap()) : ''))
}
