import type { z } from 'zod'
import { findNearestWord } from './nearest-word.ts'
import type { SettingPath } from './schema-path.ts'
import { findSchemaAtPath, formatSettingPath, getSchemaProperties, listSchemaUnionOptions } from './schema-path.ts'

export interface ConfigProblem {
  readonly path: SettingPath
  /** Has no file position, and never quotes a value. */
  readonly message: string
  /** The message names the key already. */
  readonly namesKey: boolean
}

type Issue = z.core.$ZodIssue

const REGISTRY_URL_HINT = `; a registry's URL goes in origins: { registry.acme.example: { url: "http://HOST:PORT" } }`

/** Converts zod's issues, with one problem for each invalid key. */
export function zodIssuesToConfigProblems(schema: z.core.$ZodType, issues: readonly Issue[]): ConfigProblem[] {
  return issues.flatMap((issue) => describeIssue(schema, issue, []))
}

function describeIssue(schema: z.core.$ZodType, issue: Issue, above: SettingPath): ConfigProblem[] {
  const path = [...above, ...issue.path]
  if (issue.code === 'unrecognized_keys') {
    return issue.keys.map((key) => {
      const unknown = [...path, key]
      return { path: unknown, message: describeUnknownSetting(schema, unknown), namesKey: true }
    })
  }
  if (issue.code === 'invalid_union') {
    const branch = findLikelyBranch(issue.errors)
    if (branch !== undefined) return branch.flatMap((inner) => describeIssue(schema, inner, path))
  }
  if (issue.code === 'invalid_key') return issue.issues.flatMap((inner) => describeIssue(schema, inner, path))
  const hint = mayBeRegistryUrl(issue, path) ? REGISTRY_URL_HINT : ''
  return [{ path, message: formatMessage(issue) + hint, namesKey: false }]
}

/** True for the places where people try the URL of their registry first. */
function mayBeRegistryUrl(issue: Issue, [section, host, setting]: SettingPath): boolean {
  const isUnexpectedText = issue.code === 'invalid_type' && issue.message.endsWith('received string')
  if (section === 'upstream') return host === undefined && isUnexpectedText
  if (section !== 'origins') return false
  if (setting !== undefined) return setting === 'address'
  return isUnexpectedText || String(host).includes('://')
}

/** The branch that was probably meant: its outer form fits, and it has the fewest problems. */
function findLikelyBranch(branches: readonly (readonly Issue[])[]): readonly Issue[] | undefined {
  const isInside = (issue: Issue) => issue.path.length > 0 || issue.code === 'unrecognized_keys'
  return branches.filter((issues) => issues.every(isInside)).sort((a, b) => a.length - b.length)[0]
}

function formatMessage(issue: Issue): string {
  if (issue.code === 'invalid_type' && issue.message.endsWith('received undefined'))
    return 'this setting is required here'
  if (issue.code === 'invalid_type' && (issue.expected === 'object' || issue.expected === 'record')) {
    const received = issue.message.split(' received ')[1] ?? ''
    return `expected a map of settings, not ${valueNames[received] ?? received}`
  }
  if (issue.code === 'invalid_value') return `expected ${issue.values.map(String).join(' or ')}`
  return issue.message.replace(/^(Invalid input|Invalid option|Too small|Too big): /, '')
}

/** Readable names for zod's types. */
const valueNames: Readonly<Record<string, string>> = {
  array: 'a list',
  string: 'a text',
  number: 'a number',
  boolean: 'true or false',
}

/**
 * The message for a key that the schema does not have. It says that the key belongs to another form of its section,
 * suggests other keys, or lists all keys of that section.
 */
export function describeUnknownSetting(schema: z.core.$ZodType, path: SettingPath): string {
  const name = formatSettingPath(path)
  const parent = findSchemaAtPath(schema, path.slice(0, -1))
  if (parent !== undefined && getSchemaProperties(parent).has(String(path.at(-1)))) {
    const forms = listSchemaUnionOptions(parent).map((branch) => [...getSchemaProperties(branch).keys()].join(', '))
    return `${name} cannot be combined with the settings next to it; use either { ${forms.filter(Boolean).join(' } or { ')} }`
  }
  const valid = parent === undefined ? [] : [...getSchemaProperties(parent).keys()]
  const hint = /^(?:upstream\.)?(?:url|registry|registries)$/.test(name) ? REGISTRY_URL_HINT : ''
  const guesses = parent === undefined || hint !== '' ? [] : suggestKeys(parent, String(path.at(-1)))
  if (guesses.length > 0) return `unknown key ${name}; did you mean "${guesses.join('" or "')}"?`
  const choices = valid.length === 0 ? '' : `; the valid keys here are ${valid.join(', ')}`
  return `unknown key ${name}${choices}${hint}`
}

/** The same key one level down, then the most similar key of the section itself. */
function suggestKeys(section: z.core.$ZodType, key: string): string[] {
  const properties = getSchemaProperties(section)
  const nested = [...properties]
    .filter(([, child]) => getSchemaProperties(child).has(key))
    .map(([name]) => `${name}.${key}`)
  const nearest = findNearestWord(key, [...properties.keys()])
  return nearest === undefined ? nested : [...nested, nearest]
}
