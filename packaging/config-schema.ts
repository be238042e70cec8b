import { z } from 'zod'
import { convertHostListsToMaps } from '../src/config/load.ts'
import { createConfigSectionsSchema } from '../src/config/schema.ts'

/**
 * The JSON Schema of the configuration file. It describes the file before placeholders are replaced, and must accept
 * everything that the mirror accepts. Checks that it cannot express are left to the mirror.
 */

/** A JSON Schema (draft 7). Patterns must also be valid in Go, for Helm. */
export interface JsonSchema {
  type?: string | string[]
  properties?: Record<string, JsonSchema>
  anyOf?: JsonSchema[]
  [keyword: string]: unknown
}

/** One way to write a value. */
type Form = JsonSchema & { type: string }
type Schema = z.core.$ZodType

/** The dialect that Helm 3 and most editors understand. */
export const JSON_SCHEMA_DRAFT = 'http://json-schema.org/draft-07/schema#'

const NUMBER = '[0-9]+(\\.[0-9]+)? ?'
const ZERO: Form = { type: 'number', minimum: 0, maximum: 0 }

/** Values that are parsed by our own code, by the `kind` in their metadata. */
const FORMS_BY_KIND: Readonly<Record<string, Form[]>> = {
  time: [text(`0|(${NUMBER}[mshdMSHD][A-Za-z]* ?)+`), ZERO],
  size: [text(`0|${NUMBER}([kmgtKMGT]([iI]|[iI]?[bB])|[bB])`), ZERO],
  'SHA-256': [text('[0-9a-fA-F]{64}')],
  URL: [text('[\\s\\S]*:[\\s\\S]*')],
}

/** If `z.preprocess` converts a sample to another type, the sample's form is accepted too. Widest forms first. */
const SAMPLES: readonly (readonly [unknown, Form])[] = [
  ['text', { type: 'string' }],
  ['1', text('[0-9]+')],
  ['yes', text(anyCase(['true', 'false', 'yes', 'no', 'on', 'off']))],
  [1, { type: 'number' }],
  [['text'], { type: 'array' }],
  [{}, { type: 'object' }],
]

/** The schema of a whole configuration file, without `$schema`. */
export function createConfigJsonSchema(): JsonSchema {
  const settings = Object.entries(createConfigSectionsSchema('/').shape).map(([name, schema]) => {
    const forms = listForms(schema)
    const takesHostList = !Array.isArray(Object(convertHostListsToMaps({ [name]: ['host'] }))[name])
    const hostList = { type: 'array', items: combine([{ type: 'string' }, ...forms.filter(isObject)]) }
    return [name, describe(schema, takesHostList ? [...forms, hostList, { type: 'string' }] : forms)]
  })
  return { type: ['object', 'null'], additionalProperties: false, properties: Object.fromEntries(settings) }
}

function describe(schema: Schema, forms = listForms(schema)): JsonSchema {
  const accepts = (value: unknown) => z.safeParse(schema, value).success
  const booleans = [true, false].filter(accepts)
  const constants: Form[] = [
    ...(booleans.length === 2
      ? [{ type: 'boolean' }]
      : booleans.map((only) => ({ type: 'boolean', not: { const: !only } }))),
    ...(accepts(null) ? [{ type: 'null' }] : []),
  ]
  return {
    description: z.globalRegistry.get(schema)?.description,
    ...combine([...forms, ...constants]),
    default: schema instanceof z.ZodPrefault ? schema.def.defaultValue : undefined,
  }
}

/** Every form except booleans and null, which `describe` simply tries. */
function listForms(schema: Schema, aliases: readonly string[] = []): Form[] {
  const meta = z.globalRegistry.get(schema)
  const known = FORMS_BY_KIND[String(meta?.kind)]
  if (known !== undefined) return known
  if (schema instanceof z.ZodPipe) {
    if (!(schema.in instanceof z.ZodTransform)) return listForms(schema.in)
    return withConvertedForms(schema.in, listForms(schema.out, meta?.aliases as string[] | undefined))
  }
  const { def } = schema._zod
  if ('innerType' in def) return listForms(def.innerType as Schema)
  if (schema instanceof z.ZodUnion) return schema.options.flatMap((option) => listForms(option))
  if (schema instanceof z.ZodObject) return [objectForm(schema)]
  if (schema instanceof z.ZodRecord) return [{ type: 'object', additionalProperties: describe(schema.valueType) }]
  if (schema instanceof z.ZodArray) return [{ type: 'array', items: describe(schema.element) }]
  if (schema instanceof z.ZodTuple) return [{ type: 'array' }]
  if (schema instanceof z.ZodNumber) return [numberForm(schema)]
  if (schema instanceof z.ZodEnum || schema instanceof z.ZodLiteral) return wordForms([...schema._zod.values], aliases)
  if (def.type === 'string') return [{ type: 'string' }]
  if (def.type === 'boolean') return []
  return ['string', 'number', 'array', 'object'].map((type) => ({ type }))
}

function withConvertedForms(preprocess: z.ZodTransform, forms: readonly Form[]): Form[] {
  const converted = SAMPLES.flatMap(([sample, form]) => {
    const { success, data } = preprocess.safeParse(sample)
    return success && (typeof data !== typeof sample || Array.isArray(data) !== Array.isArray(sample)) ? [form] : []
  })
  return [...forms, ...converted.filter((form) => converted.find(({ type }) => type === form.type) === form)]
}

function objectForm({ shape, def }: z.ZodObject): Form {
  const entries: [string, Schema][] = Object.entries(shape)
  const required = entries.filter(([name, value]) => !z.object({ [name]: value }).safeParse({}).success)
  return {
    type: 'object',
    additionalProperties: !(def.catchall instanceof z.ZodNever),
    ...(required.length > 0 && { required: required.map(([name]) => name) }),
    properties: Object.fromEntries(entries.map(([name, value]) => [name, describe(value)])),
  }
}

function numberForm({ minValue, maxValue }: z.ZodNumber): Form {
  const limit = (value: number | null) => (Math.abs(value ?? Infinity) < Number.MAX_SAFE_INTEGER ? value : undefined)
  return { type: 'number', minimum: limit(minValue), maximum: limit(maxValue) }
}

/** Keywords are case-insensitive, which requires a pattern. The `enum` is for completion and readable errors. */
function wordForms(values: readonly unknown[], aliases: readonly string[]): Form[] {
  const words = values.filter((value) => typeof value === 'string')
  const spellings = { anyOf: [{ enum: words }, text(anyCase([...words, ...aliases]))] }
  return [
    ...(words.length > 0 ? [{ type: 'string', if: { not: { type: 'string' } }, else: spellings }] : []),
    ...(values.some((value) => typeof value === 'number') ? [{ type: 'number' }] : []),
  ]
}

/** Each keyword applies to one type only, so forms of different types fit into one schema. That keeps errors short. */
function combine(forms: readonly Form[]): JsonSchema {
  const type = [...new Set(forms.map((form) => form.type))]
  if (type.length === forms.length) return Object.assign({}, ...forms, { type })
  const first = forms.filter((form) => forms.find((other) => other.type === form.type) === form)
  return { anyOf: [combine(first), combine(forms.filter((form) => !first.includes(form)))] }
}

/** A string that matches the pattern, or has a placeholder. */
function text(pattern: string): Form {
  return { type: 'string', pattern: `^(${pattern})$|\\$\\{` }
}

function anyCase(words: readonly string[]): string {
  const escaped = words.map((word) => word.replace(/[.*+?^${}()|[\]\\]/g, '\\$&'))
  return escaped.join('|').replace(/[a-z]/gi, (letter) => `[${letter.toLowerCase()}${letter.toUpperCase()}]`)
}

function isObject({ type }: Form): boolean {
  return type === 'object'
}
