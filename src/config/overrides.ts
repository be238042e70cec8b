import { parse } from 'yaml'
import { z } from 'zod'
import { MirrorError } from '../base/errors.ts'
import { isJsonObject } from '../base/json.ts'
import {
  getSchemaProperties,
  getZodRecordValueSchema,
  listSchemaUnionOptions,
  type SettingPath,
} from './schema-path.ts'
import { describeUnknownSetting } from './schema-problems.ts'

/** One `--set KEY=VALUE`. */
export interface SettingOverride {
  readonly path: readonly string[]
  readonly value: unknown
}

/**
 * Parses `--set KEY=VALUE`. Keys are joined by dots and need no quotes, although hosts have dots too
 * (`origins.registry.acme.example.token`). In a map, the key is the longest one that `settings` has, or else the
 * longest one after which the rest is valid in the schema.
 * If the schema expects a string, VALUE is taken literally. Otherwise it is YAML (`--set 'listen.tls={auto: true,
 * names: [a.example]}'`).
 * @throws MirrorError `CONFIGURATION`, never with the value
 */
export function parseSettingOverride(text: string, schema: z.core.$ZodType, settings: unknown): SettingOverride {
  const equals = text.indexOf('=')
  const key = equals < 0 ? '' : text.slice(0, equals).trim()
  if (key === '') {
    throw new MirrorError('CONFIGURATION', '--set: expected KEY=VALUE, for example --set listen.port=9443', {})
  }
  const labels = key.split('.')
  const found = resolvePath(labels, schema, settings)
  const value = found && parseValue(text.slice(equals + 1), found.schema, key)
  if (found !== undefined && (!found.isNewEntry || isJsonObject(value))) return { path: found.path, value }
  throw new MirrorError('CONFIGURATION', `--set: ${describeUnknownSetting(schema, guessPath(labels, schema))}`, { key })
}

/** A copy of the settings with the override applied. Missing parent objects are created. */
export function applySettingOverride(settings: unknown, { path, value }: SettingOverride): unknown {
  const [key, ...rest] = path
  if (key === undefined) return value
  const entries = isJsonObject(settings) ? Object.entries(settings) : []
  const inner = applySettingOverride(entries.find(([name]) => name === key)?.[1], { path: rest, value })
  return Object.fromEntries([...entries.filter(([name]) => name !== key), [key, inner]])
}

interface ResolvedPath {
  readonly path: readonly string[]
  readonly schema: z.core.$ZodType
  /** The path ends at a new key of a map. Unless the value is a whole entry, that key is a typo. */
  readonly isNewEntry: boolean
}

function resolvePath(labels: readonly string[], schema: z.core.$ZodType, settings: unknown): ResolvedPath | undefined {
  if (labels.length === 0) return { path: [], schema, isNewEntry: false }
  for (const { key, rest, child } of listSteps(labels, schema, settings)) {
    const inner = isJsonObject(settings) ? settings[key] : undefined
    const found = resolvePath(rest, child, inner)
    const isNewEntry = rest.length === 0 && inner === undefined && getZodRecordValueSchema(schema) !== undefined
    if (found !== undefined) return { ...found, path: [key, ...found.path], isNewEntry: found.isNewEntry || isNewEntry }
  }
  return undefined
}

interface Step {
  readonly key: string
  readonly rest: readonly string[]
  readonly child: z.core.$ZodType
}

/** The ways to read the first key, the best first. */
function listSteps(labels: readonly string[], schema: z.core.$ZodType, settings: unknown): readonly Step[] {
  const value = getZodRecordValueSchema(schema)
  const keys = getSchemaProperties(schema)
  const known = isJsonObject(settings) ? Object.keys(settings) : []
  const steps = labels.flatMap((_, index): Step[] => {
    const key = labels.slice(0, index + 1).join('.')
    const child = value ?? keys.get(key)
    return child === undefined ? [] : [{ key, rest: labels.slice(index + 1), child }]
  })
  const rank = (step: Step) => {
    if (known.includes(step.key)) return 0
    return step.rest.length > 0 ? 1 : 2
  }
  // Known keys come first, then keys that leave a rest, then the longest.
  return steps.sort((a, b) => rank(a) - rank(b) || b.key.length - a.key.length)
}

/** The most likely path of a key that does not exist: for the message. */
function guessPath(labels: readonly string[], schema: z.core.$ZodType): SettingPath {
  const [label = '', ...rest] = labels
  if (getZodRecordValueSchema(schema) !== undefined && rest.length > 0)
    return [labels.slice(0, -1).join('.'), ...labels.slice(-1)]
  const child = getSchemaProperties(schema).get(label)
  return child === undefined || rest.length === 0 ? labels : [label, ...guessPath(rest, child)]
}

function parseValue(text: string, schema: z.core.$ZodType, key: string): unknown {
  if (listSchemaUnionOptions(schema).every((branch) => branch instanceof z.ZodString)) return text
  try {
    return parse(text, { prettyErrors: false, maxAliasCount: 0 })
  } catch {
    // The library's message may quote the value.
    throw new MirrorError('CONFIGURATION', `--set ${key}: the value is not valid YAML`, { key })
  }
}
