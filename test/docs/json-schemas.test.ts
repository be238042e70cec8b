import { globSync, readFileSync } from 'node:fs'
import { Ajv } from 'ajv'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { PROJECT_ROOT } from '../../packaging/bundle.ts'
import { createConfigJsonSchema } from '../../packaging/config-schema.ts'
import { convertHostListsToMaps } from '../../src/config/load.ts'
import { createConfigSectionsSchema } from '../../src/config/schema.ts'
import { findSchemaAtPath, listSettingPaths } from '../../src/config/schema-path.ts'
import { listDocumentedConfigKeys } from './configuration-page.ts'

const sections = createConfigSectionsSchema('/')
const validate = new Ajv({ allErrors: true, allowUnionTypes: true }).compile(createConfigJsonSchema())
const problemsOf = (config: unknown) => (validate(config) ? [] : (validate.errors ?? []))

test('the schema accepts every shipped configuration', () => {
  const patterns = ['config.example.yaml', 'deploy/**/config.yaml', 'packaging/files/image-config.yaml']
  const files = globSync(patterns, { cwd: PROJECT_ROOT })
  expect(files.length).toBeGreaterThan(4)
  for (const file of files) expect(problemsOf(parse(readFileSync(`${PROJECT_ROOT}/${file}`, 'utf8'))), file).toEqual([])
})

test('the schema accepts every value that the mirror accepts for a setting, and a placeholder for every string', () => {
  const documented = listDocumentedConfigKeys().flatMap((key) =>
    [key.example, key.default].filter((value) => value !== undefined),
  )
  const strings = ['0', '7', 'Yes', 'OFF', 'warning', '1h30m', '5 Min', '1.5 gb', '2Gi', 'HTTPS://a.example', 'a']
  const scalars = [null, true, false, 0, 7, ...strings, ...strings.map((each) => each.toUpperCase())]
  const values = [...new Set([...documented, ...scalars]), ...scalars.map((each) => [each]), [], {}]
  for (const path of listSettingPaths(sections)) {
    const setting = findSchemaAtPath(sections, path) as typeof sections
    const accepted = values.filter((value) => setting.safeParse(value).success)
    if (accepted.some((value) => typeof value === 'string')) accepted.push(`\${env:A}`, `1\${file:./a}`)
    for (const value of accepted) {
      const config = path.reduceRight<unknown>((inner, key) => ({ [key === '*' ? 'a.example' : key]: inner }), value)
      if (validate(config)) continue
      // Only this setting is given, so its neighbors may be missing. One form of a section must have no other problem.
      const forms = Map.groupBy(validate.errors ?? [], ({ schemaPath }) => /^.*anyOf\/\d/.exec(schemaPath)?.[0])
      const fitting = [...forms.values()].filter((errors) => errors.every(({ keyword }) => keyword === 'required'))
      expect(fitting, JSON.stringify(config)).not.toEqual([])
    }
  }
})

test('the JSON Schema accepts lists for the origins and hosts settings', () => {
  const config = { origins: ['a.example', { 'b.example': { token: 'b' } }], hosts: [{ 'c.example': null }] }
  expect(sections.safeParse(convertHostListsToMaps(config)).success).toBe(true)
  expect(problemsOf(config)).toEqual([])
})

test.each([
  'archive: {}',
  'archives: { maxsize: 1GB }',
  'archives: { maxSize: 20G }',
  'freshness: { versions: 300 }',
  'log: { level: verbose }',
  'listen: { port: 70000 }',
  'listen: { tls: true }',
  'listen: { tls: { auto: true, certFile: a, keyFile: b } }',
  'publicUrl: mirror.example.com',
  'origins: [{ a.example: { tokn: a } }]',
  'git: { a.example: {} }',
  'auth: { tokens: { ci: { sha256: the-token-itself } } }',
  'auth: { identities: [{ name: ci }] }',
  'policy:',
  'policies: { a: { providers: { include: hashicorp/* } } }',
  'metrics: { perProvider: maybe }',
])('the JSON Schema rejects the configuration `%s`, as the mirror does', (yaml) => {
  expect(sections.safeParse(convertHostListsToMaps(parse(yaml))).success).toBe(false)
  expect(problemsOf(parse(yaml))).not.toEqual([])
})
