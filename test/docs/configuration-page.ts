import { z } from 'zod'
import { createConfigSectionsSchema } from '../../src/config/schema.ts'
import {
  getSchemaProperties,
  getZodRecordValueSchema,
  listSchemaUnionOptions,
  listSettingPaths,
  unwrapSchema,
} from '../../src/config/schema-path.ts'

/** Generates docs/configuration.md from the schema for `npm run docs`. A test fails if the page is out of date. */

const INTRODUCTION = `# Configuration

<!-- Written by \`npm run docs\` from src/config/schema.ts: change that, not this page. -->

The configuration file is optional. The mirror reads the file that you pass with \`--config\`. Without that option, it looks for \`config.yaml\` or
\`config.yml\` in the current directory. A \`config.yml\` that belongs to another program is ignored.
\`--set KEY=VALUE\` overrides individual settings.
[\`terramirror config\`](commands.md#terramirror-config) validates the configuration and prints the result.
[config.example.yaml](../config.example.yaml) shows every setting, ready to be copied.

- Sizes look like \`500kB\`, \`20MB\`, \`2GB\` (powers of 1000) or \`20MiB\` (powers of 1024).
- Times look like \`500ms\`, \`30s\`, \`5m\`, \`24h\`, \`7d\`, \`2w\` or \`1h30m\`.
- Unambiguous variants such as \`20gb\`, \`5 min\` and \`INFO\` are also accepted.
- You can write a single value instead of a list with one entry. \`origins\` can be a plain list of hosts.
- YAML anchors and \`<<\` share settings. An anchor can be used 1,000 times.
- For secrets, use \`\${env:NAME}\` to insert an environment variable, or \`\${file:PATH}\` to insert a file without its final line break. Write
  \`$\${\` for a literal \`\${\`.
- This file and the text files that it names may be UTF-8, or UTF-16 with a byte order mark, as Windows PowerShell writes it.
- Relative paths are relative to the directory of the configuration file. If there is no file, they are relative to the current directory.
- The mirror does not start if a setting is unknown. The error gives its location and suggests the closest valid name.
- For completion and validation in an editor, use the JSON Schema [deploy/config.schema.json](../deploy/config.schema.json). With the YAML
  language server, start your file with \`# yaml-language-server: $schema=PATH\`.
- \`HOST\` below stands for any host name.
`

export interface DocumentedConfigKey {
  readonly path: readonly string[]
  readonly description: string | undefined
  /** What a value looks like. */
  readonly kind: string
  /** As it would be written in the file; undefined if there is none. */
  readonly default: unknown
  readonly example: unknown
}

/** Every setting and section, in the order of the schema. Skips named policies, which repeat `policy`. */
export function listDocumentedConfigKeys(): DocumentedConfigKey[] {
  const sections = createConfigSectionsSchema('/')
  return listSettingPaths(sections)
    .filter(([top, below]) => top !== 'policies' || below === undefined)
    .map((path) => {
      const schema = schemaAt(sections, path)
      const { description, example } = metaOf(schema)
      return { path, description, kind: kindOf(schema), default: defaultOf(schema), example }
    })
}

export function renderConfigurationPage(): string {
  const keys = listDocumentedConfigKeys()
  const top = keys.filter(({ path }) => path.length === 1)
  const isSection = ({ path: [name] }: DocumentedConfigKey) => keys.filter(({ path }) => path[0] === name).length > 1
  const general = table(top.filter((key) => !isSection(key)))
  const sections = top.filter(isSection).map((section) => {
    const below = keys.filter((key) => key.path[0] === section.path[0] && key.path.length > 1 && isLeafSetting(key))
    return `## ${section.path[0]}\n\n${section.description}\n\n${table(below)}`
  })
  return [INTRODUCTION, `## General\n\n${general}`, ...sections].join('\n')
}

/** False for sections, and for the entries of a map, which the map's own row explains. */
export function isLeafSetting({ path, kind }: DocumentedConfigKey): boolean {
  return kind !== 'section' && path.at(-1) !== '*'
}

function table(keys: readonly DocumentedConfigKey[]): string {
  const rows = keys.map((key) => {
    const example = key.example === undefined ? '' : ` Example: \`${write(key.example)}\``
    const fallback = key.default === undefined ? '–' : `\`${write(key.default)}\``
    const cells = [`\`${nameOf(key.path)}\``, key.kind, fallback, `${key.description}${example}`]
    return `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |\n`
  })
  return `| key | value | default | meaning |\n|---|---|---|---|\n${rows.join('')}`
}

/** `origins.HOST.token`. */
function nameOf(path: readonly string[]): string {
  return path
    .join('.')
    .replace(/(tokens|programs)\.\*/, '$1.NAME')
    .replace('versions.*', 'versions.PATTERN')
    .replaceAll('*', 'HOST')
}

function write(value: unknown): string {
  return typeof value === 'string' ? value : JSON.stringify(value)
}

function schemaAt(schema: z.core.$ZodType, path: readonly string[]): z.core.$ZodType {
  return path.reduce((parent, key) => {
    const next = key === '*' ? getZodRecordValueSchema(parent) : getSchemaProperties(parent).get(key)
    if (next === undefined) throw new Error(`the schema has no ${path.join('.')}`)
    return next
  }, schema)
}

function metaOf(schema: z.core.$ZodType) {
  const { kind, description, example }: Record<string, unknown> = z.globalRegistry.get(schema) ?? {}
  const text = (value: unknown) => (typeof value === 'string' ? value : undefined)
  return { kind: text(kind), description: text(description), example }
}

/** The `kind` in the metadata of the schema or a wrapped schema, or else one derived from its type. */
function kindOf(schema: z.core.$ZodType): string {
  for (let inner: z.core.$ZodType | undefined = schema; inner !== undefined; inner = innerOf(inner)) {
    const { kind } = metaOf(inner)
    if (kind !== undefined) return kind
  }
  const core = unwrapSchema(schema)
  if (core instanceof z.ZodEnum) return core.options.map((option) => `\`${option}\``).join(', ')
  if (core instanceof z.ZodArray) return `list of ${kindOf(core.element)}`
  if (core instanceof z.ZodLiteral) return `\`${String(core.value)}\``
  if (core instanceof z.ZodObject || core instanceof z.ZodRecord) return 'section'
  const [first] = listSchemaUnionOptions(core)
  return first === core || first === undefined ? 'text' : kindOf(first)
}

function innerOf(schema: z.core.$ZodType): z.core.$ZodType | undefined {
  if (schema instanceof z.ZodPrefault || schema instanceof z.ZodDefault) return schema.unwrap()
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodExactOptional) return schema.unwrap()
  return undefined
}

function defaultOf(schema: z.core.$ZodType): unknown {
  return schema instanceof z.ZodPrefault ? schema.def.defaultValue : undefined
}
