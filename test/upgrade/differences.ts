import { tryOrUndefined } from '../../src/base/errors.ts'
import type { LaptopRunResult } from '../client/laptop.ts'

/** What a script did with one build. */
export interface ScriptRunResult {
  readonly steps: readonly (LaptopRunResult & { readonly command: string })[]
  readonly files: Readonly<Record<string, string>>
  /** What reached the origin. */
  readonly requests: Readonly<Record<string, string>>
}

/** One line for each change that a script could notice. New JSON keys and new lines of output are ignored. */
export function listBehaviorChanges(before: ScriptRunResult, after: ScriptRunResult): string[] {
  const stepDifferences = before.steps.flatMap((step, index) =>
    compareRuns(step, after.steps[index] as LaptopRunResult).map((text) => `${step.command}: ${text}`),
  )
  return [
    ...stepDifferences,
    ...compareRecords(before.files, after.files).map((text) => `file ${text}`),
    ...compareRecords(before.requests, after.requests).map((text) => `origin: ${text}`),
  ]
}

function compareRuns(before: ScriptRunResult['steps'][number], after: LaptopRunResult): string[] {
  if (before.code !== after.code) return [`exit code ${before.code} → ${after.code}`]
  if (before.command.endsWith('# prints')) {
    const lines = new Set(after.stdout.split('\n'))
    return before.stdout.split('\n').flatMap((line) => (lines.has(line) ? [] : `no longer prints ${line}`))
  }
  const [earlier, later] = [before, after].map(({ stdout }) => tryOrUndefined((): unknown => JSON.parse(stdout)))
  return earlier === undefined ? [] : compareShapes([earlier], [later], '')
}

/** Compares all values at one path together, so that a single row with other keys counts. */
function compareShapes(before: readonly unknown[], after: readonly unknown[], path: string): string[] {
  if (before.length === 0) return []
  const [had, has] = [new Set(before.map(typeOf)), new Set(after.map(typeOf))]
  const isChanged =
    [...has].some((type) => !had.has(type)) || [...had].some((type) => type !== 'missing' && !has.has(type))
  const format = (types: Set<string>) => [...types].sort().join(' or ') || 'missing'
  if (isChanged) return [`JSON ${path || '.'}: ${format(had)} → ${format(has)}`]
  const itemsOf = (values: readonly unknown[]) => values.filter(Array.isArray).flat()
  const objectsOf = (values: readonly unknown[]) => values.filter((value) => typeOf(value) === 'object').map(Object)
  const at = (values: readonly unknown[], key: string) => objectsOf(values).map((object) => object[key])
  const keys = [...new Set(objectsOf(before).flatMap(Object.keys))]
  return [
    ...compareShapes(itemsOf(before), itemsOf(after), `${path}[]`),
    ...keys.flatMap((key) => compareShapes(at(before, key), at(after, key), `${path}.${key}`)),
  ]
}

function typeOf(value: unknown): string {
  if (value === undefined) return 'missing'
  if (value === null) return 'null'
  return Array.isArray(value) ? 'array' : typeof value
}

function compareRecords(before: ScriptRunResult['files'], after: ScriptRunResult['files']): string[] {
  const shorten = (text = 'none') => text.replace(/\b([\da-f]{8})[\da-f]{56}\b/g, '$1')
  return Object.keys({ ...before, ...after })
    .filter((name) => before[name] !== after[name])
    .map((name) => `${name}: ${shorten(before[name])} → ${shorten(after[name])}`)
    .sort()
}
