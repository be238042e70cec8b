import { posix } from 'node:path'
import { pause } from '../../../base/concurrency/pause.ts'
import { type Definition, findDefinition } from '../evaluation.ts'
import { kindOfFile } from '../file-names.ts'
import { type Expression, type HclBody, isKind } from '../hcl-body.ts'
import { type Origin, originAt, orUnknown, type Problem, type Reading, unknownProblem } from '../needs.ts'
import { type Directory, joinPath } from '../source-tree.ts'
import { asObject, asString, attempt, lazy, memberOrNull, NotConstant, type Value } from '../value.ts'
import { Assumptions } from './assumptions.ts'
import { GeneratedContents } from './contents.ts'
import { findSetting, generateSettingsOf, type Layer } from './layers.ts'

/** A file that Terragrunt generates or removes before it runs `init`. */
export interface GeneratedFile {
  /** Its name in messages. */
  readonly label: string
  /** `yield` keeps an existing file with the same path. */
  readonly action: 'write' | 'yield' | 'remove'
  /** The length of the text that was generated in advance. */
  readonly length?: number
  readonly read: () => string | undefined
  /** Undefined if `read` has the text to parse. @throws FileFault */
  readonly syntax?: () => HclBody | undefined
  /** Returns a problem if a value could not be generated. That problem replaces the file's own errors. */
  readonly unknownValueProblem?: () => (Problem & Origin) | undefined
}

/** The generated files for one outcome of the unknown conditions, by their paths from the directory of the module. */
export type GeneratedFiles = ReadonlyMap<string, GeneratedFile>

interface Block {
  readonly what: string
  readonly origin: Origin
  readonly settings: () => Value
}

const MAX_OUTCOMES = 64
/** The total for all files and outcomes of a unit, which stay in memory until its module is fetched. */
const MAX_TOTAL_LENGTH = 8_000_000

/** Generates the files of a unit once for each possible outcome of the conditions that cannot be evaluated. */
export async function generateFiles(
  unit: Directory,
  layers: readonly Layer[],
  scan: Reading,
): Promise<GeneratedFiles[]> {
  const blocks = new Map<string, Block>()
  for (const layer of layers) {
    const at = (line = 1) => originAt({ ...unit, path: layer.path }, line, scan)
    const attribute = at(layer.body.attributes.get('generate')?.line)
    const found = orUnknown('the generate attribute', attribute, scan, () => generateSettingsOf(layer)) ?? []
    for (const { label, line, settings } of found)
      blocks.set(label, { what: `the generate block "${label}"`, origin: at(line), settings })
  }
  const backend = generateBackend(layers)
  let length = 0
  let uncertain: (Problem & Origin) | undefined
  const outcomes: GeneratedFiles[] = []
  for (let assumptions: Assumptions | undefined = new Assumptions(); assumptions; assumptions = assumptions.next()) {
    if (uncertain !== undefined && outcomes.length === MAX_OUTCOMES) {
      const reason = `${uncertain.reason}, and its conditions have more than ${MAX_OUTCOMES} outcomes`
      scan.needs.problems.push({ ...uncertain, reason })
      break
    }
    const files = new Map(backend)
    const assumed = assumptions
    for (const block of blocks.values()) {
      orUnknown(block.what, block.origin, scan, () => {
        if (length > MAX_TOTAL_LENGTH) throw new NotConstant('the generated files of its unit are too large')
        const [path, file] = generateFile(block, unit, assumed, scan) ?? []
        length += file?.length ?? 0
        if (path !== undefined && file !== undefined) files.set(path, file)
      })
      if (assumed.cause !== undefined) uncertain ??= unknownProblem(block.what, block.origin, assumed.cause)
      await pause(scan)
    }
    outcomes.push(files)
  }
  return outcomes
}

/**
 * `remote_state` writes only a backend, but may overwrite a file of the module. If it is unknown whether it does, the
 * module's file is read.
 */
function generateBackend(layers: readonly Layer[]): [string, GeneratedFile][] {
  const path = attempt(() => {
    const settings = memberOrNull(findSetting(layers, 'remote_state'), 'generate')
    return memberOrNull(settings, 'if_exists') === 'overwrite' ? memberOrNull(settings, 'path') : null
  })
  return typeof path === 'string' ? [[joinPath('', path), { label: path, action: 'write', read: () => '' }]] : []
}

function generateFile(
  { what, origin, settings }: Block,
  unit: Directory,
  assumptions: Assumptions,
  { needs }: Reading,
): [string, GeneratedFile] | undefined {
  const names = asObject(settings())
  const setting = (name: string): Definition => ({ expression: { kind: 'name', name }, scope: { names } })
  const text = (name: string) => asString(memberOrNull(names, name))
  const written = attempt(() => text('path'))
  if (written instanceof NotConstant) {
    if (!mayBeConfiguration(findDefinition(setting('path')).expression)) return undefined
    throw written
  }
  // A file that is written into the directory of the unit is copied from there, at the latest in the next run.
  const relative = posix.isAbsolute(written) ? posix.relative(unit.tree.absolute(unit.path), written) : written
  const path = joinPath('', relative)
  const kind = kindOfFile(posix.basename(path))
  const label = `${origin.file} (generated ${path})`
  if (attempt(() => memberOrNull(names, 'disable')) !== null && assumptions.holds(setting('disable'))) {
    const removes = /^remove/.test(asString(memberOrNull(names, 'if_disabled') ?? ''))
    return removes ? [path, { label, action: 'remove', read: () => undefined }] : undefined
  }
  const action = memberOrNull(names, 'if_exists') === 'skip' ? 'yield' : 'write'
  if (kind !== undefined && posix.isAbsolute(written) && path.startsWith('../'))
    throw new NotConstant('it writes a configuration file outside the unit')
  const syntax = path.endsWith('.json') ? 'json' : 'hcl'
  if (kind === 'variables') {
    // Few sources depend on a variable, so this waits until one does. By then, it is too late for assumptions.
    const generate = lazy(() => {
      const late = new Assumptions()
      const contents = new GeneratedContents(setting('contents'), syntax, late)
      const cause = contents.gap ?? late.cause
      if (cause !== undefined) throw cause
      return contents
    })
    return [path, { label, action, read: () => generate().json, syntax: () => generate().outline?.parse() }]
  }
  if (kind === 'lock' || kind === 'test') text('contents')
  if (kind !== 'module') return [path, { label, action, read: () => text('contents') }]
  const contents = new GeneratedContents(setting('contents'), syntax, assumptions)
  if (contents.gap !== undefined) needs.problems.push(unknownProblem(what, origin, contents.gap))
  const unknownValueProblem = () => contents.unknown && unknownProblem(what, origin, contents.gap ?? contents.unknown)
  return [
    path,
    {
      label,
      action,
      length: contents.length,
      read: () => contents.json,
      syntax: () => contents.outline?.parse(),
      unknownValueProblem,
    },
  ]
}

/** False if a path that cannot be evaluated ends with the extension of some other file. */
function mayBeConfiguration(path: Expression): boolean {
  const end = isKind(path, 'template') ? path.parts.at(-1) : undefined
  return typeof end !== 'string' || !/\.(?!(?:tf|tofu|tfvars|json|hcl)$)\w+$/.test(end)
}
