import { z } from 'zod'
import { describeConfig } from './describe.ts'
import { type Config, createSections } from './schema.ts'
import { findSchema } from './schema-path.ts'
import { formatSize, formatTime } from './units.ts'

/** The configuration as it would be written in a file, with every default. Secrets are masked. */
export function listEffectiveSettings(config: Config): unknown {
  const sections = createSections('/')
  const described = Object(describeConfig(config))
  const ordered = Object.keys(sections.shape).flatMap((key) => (key in described ? [[key, described[key]]] : []))
  return toSetting(Object.fromEntries(ordered), sections)
}

function toSetting(value: unknown, schema: z.core.$ZodType | undefined): unknown {
  if (schema === undefined) return value
  const kind = getValueKind(schema)
  if (typeof value === 'number') {
    if (kind.startsWith('time')) return toTime(value)
    if (kind.startsWith('size')) return formatSize(value)
    return kind.startsWith('date') ? new Date(value).toISOString() : value
  }
  if (typeof value !== 'object' || value === null) return value
  if (!Array.isArray(value)) {
    return Object.fromEntries(
      Object.entries(value).map(([key, item]) => [key, toSetting(item, findSchema(schema, [key]))]),
    )
  }
  if (!kind.startsWith('pattern:')) return value.map((item) => toSetting(item, findSchema(schema, [0])))
  if (kind === 'pattern: time')
    return Object.fromEntries(
      value.map(({ pattern, version = '', age }) => [`${pattern} ${version}`.trim(), toTime(age)]),
    )
  return Object.fromEntries(value.map(({ pattern, keys, constraint }) => [pattern, keys ?? constraint]))
}

function toTime(ms: number): string {
  return ms === 0 ? '0s' : formatTime(ms)
}

/** The kind of value that the reference shows for a setting, such as `time`. */
function getValueKind(schema: z.core.$ZodType): string {
  const isWrapper = schema instanceof z.ZodPrefault || schema instanceof z.ZodExactOptional
  return String(z.globalRegistry.get(schema)?.kind ?? (isWrapper ? getValueKind(schema.unwrap()) : ''))
}
