import { posix } from 'node:path'
import { joinPosixPath } from '../../../base/posix-path.ts'
import { findDefiningExpression, type ScopedHclExpression } from '../evaluation.ts'
import { getTerraformFileKind } from '../file-names.ts'
import { getBlocksOfType, type HclBody, type HclExpression, isExpressionKind } from '../hcl-body.ts'
import {
  createRequirementLocation,
  createUnevaluableHclProblem,
  evaluateHclOrReportProblem,
  type RequirementLocation,
  type RequirementScan,
  type RequirementScanProblem,
} from '../requirement-scan.ts'
import { pauseScan } from '../scan-budget.ts'
import { joinSourceTreePath, type SourceDirectory } from '../source-tree.ts'
import {
  asHclObject,
  asHclString,
  getHclMemberOrNull,
  HclNotConstantError,
  type HclValue,
  lazyHclValue,
  tryEvaluateHcl,
} from '../value.ts'
import { TerragruntConditionAssumptions } from './assumptions.ts'
import { GenerateBlockRenderer } from './generate-block-renderer.ts'
import { findTerragruntArgumentOrBlock, listGenerateBlocks, type TerragruntConfigLayer } from './layers.ts'

/** A file that Terragrunt generates or removes before it runs `init`. */
export interface TerragruntGeneratedFile {
  /** Its name in messages. */
  readonly label: string
  /** `yield` keeps an existing file with the same path. */
  readonly action: 'write' | 'yield' | 'remove'
  /** The length of the text that was generated in advance. */
  readonly length?: number
  readonly read: () => string | undefined
  /**
   * Undefined if `read` has the text to parse.
   * @throws HclFileError
   */
  readonly syntax?: () => HclBody | undefined
  /** Returns a problem if a value could not be generated. That problem replaces the file's own errors. */
  readonly unknownValueProblem?: () => (RequirementScanProblem & RequirementLocation) | undefined
}

/** The generated files for one outcome of the unknown conditions, by their paths from the directory of the module. */
export type TerragruntGeneratedFilesByPath = ReadonlyMap<string, TerragruntGeneratedFile>

interface Block {
  readonly what: string
  readonly origin: RequirementLocation
  readonly settings: () => HclValue
}

const MAX_OUTCOMES = 64
/** The total for all files and outcomes of a unit, which stay in memory until its module is fetched. */
const MAX_TOTAL_LENGTH = 8_000_000
const UNKNOWN_BACKEND_REMEDY =
  'If it overwrites a file that requires providers or calls modules, add what it needs to the command by name.'
const UNKNOWN_SETTING_REMEDY = 'If that line sets version or provider, add that provider to the command by name.'

/** Generates the files of a unit once for each possible outcome of the conditions that cannot be evaluated. */
export async function generateTerragruntFiles(
  unit: SourceDirectory,
  layers: readonly TerragruntConfigLayer[],
  scan: RequirementScan,
): Promise<TerragruntGeneratedFilesByPath[]> {
  const blocks = new Map<string, Block>()
  for (const layer of layers) {
    const at = (line = 1) => createRequirementLocation({ ...unit, path: layer.path }, line, scan)
    const attributeLocation = at(layer.body.attributes.get('generate')?.line)
    const found =
      evaluateHclOrReportProblem('the generate attribute', attributeLocation, scan, () => listGenerateBlocks(layer)) ??
      []
    for (const { label, line, settings } of found)
      blocks.set(label, { what: `the generate block "${label}"`, origin: at(line), settings })
  }
  const backend = generateBackend(unit, layers, scan)
  let length = 0
  let uncertain: (RequirementScanProblem & RequirementLocation) | undefined
  const outcomes: TerragruntGeneratedFilesByPath[] = []
  for (
    let assumptions: TerragruntConditionAssumptions | undefined = new TerragruntConditionAssumptions();
    assumptions;
    assumptions = assumptions.next()
  ) {
    if (uncertain !== undefined && outcomes.length === MAX_OUTCOMES) {
      const reason = `${uncertain.reason}, and its conditions have more than ${MAX_OUTCOMES} outcomes`
      scan.requirements.problems.push({ ...uncertain, reason })
      break
    }
    const files = new Map(backend)
    const assumed = assumptions
    for (const block of blocks.values()) {
      evaluateHclOrReportProblem(block.what, block.origin, scan, () => {
        if (length > MAX_TOTAL_LENGTH) throw new HclNotConstantError('the generated files of its unit are too large')
        const [path, file] = generateFile(block, unit, assumed, scan) ?? []
        length += file?.length ?? 0
        if (path !== undefined && file !== undefined) files.set(path, file)
      })
      if (assumed.cause !== undefined)
        uncertain ??= createUnevaluableHclProblem(block.what, block.origin, assumed.cause)
      await pauseScan(scan)
    }
    outcomes.push(files)
  }
  return outcomes
}

/**
 * `remote_state` writes only a backend, but may overwrite a file of the module. If it is unknown whether it does, the
 * module's file is read, with a warning.
 */
function generateBackend(
  unit: SourceDirectory,
  layers: readonly TerragruntConfigLayer[],
  scan: RequirementScan,
): [string, TerragruntGeneratedFile][] {
  const path = tryEvaluateHcl(() => {
    const settings = getHclMemberOrNull(findTerragruntArgumentOrBlock(layers, 'remote_state'), 'generate')
    return getHclMemberOrNull(settings, 'if_exists') === 'overwrite' ? getHclMemberOrNull(settings, 'path') : null
  })
  if (path instanceof HclNotConstantError) {
    const problem = createUnevaluableHclProblem('remote_state.generate', locateRemoteState(unit, layers, scan), path)
    scan.requirements.problems.push({ ...problem, isWarning: true, remedy: path.remedy ?? UNKNOWN_BACKEND_REMEDY })
  }
  return typeof path === 'string'
    ? [[joinSourceTreePath('', path), { label: path, action: 'write', read: () => '' }]]
    : []
}

function locateRemoteState(
  unit: SourceDirectory,
  layers: readonly TerragruntConfigLayer[],
  scan: RequirementScan,
): RequirementLocation {
  for (const { path, body } of layers.toReversed()) {
    const written = getBlocksOfType(body, 'remote_state')[0] ?? body.attributes.get('remote_state')
    if (written !== undefined) return createRequirementLocation({ ...unit, path }, written.line, scan)
  }
  return createRequirementLocation(unit, 1, scan)
}

function generateFile(
  { what, origin, settings }: Block,
  unit: SourceDirectory,
  assumptions: TerragruntConditionAssumptions,
  { requirements }: RequirementScan,
): [string, TerragruntGeneratedFile] | undefined {
  const names = asHclObject(settings())
  const setting = (name: string): ScopedHclExpression => ({ expression: { kind: 'name', name }, scope: { names } })
  const text = (name: string) => asHclString(getHclMemberOrNull(names, name))
  const written = tryEvaluateHcl(() => text('path'))
  if (written instanceof HclNotConstantError) {
    if (!mayBeConfiguration(findDefiningExpression(setting('path')).expression)) return undefined
    throw written
  }
  // A file that is written into the directory of the unit is copied from there, at the latest in the next run.
  const relative = posix.isAbsolute(written)
    ? posix.relative(unit.tree.absolute(unit.path), joinPosixPath(written))
    : written
  const path = joinSourceTreePath('', relative)
  const kind = getTerraformFileKind(posix.basename(path))
  const label = `${origin.file} (generated ${path})`
  if (tryEvaluateHcl(() => getHclMemberOrNull(names, 'disable')) !== null && assumptions.holds(setting('disable'))) {
    const removes = /^remove/.test(asHclString(getHclMemberOrNull(names, 'if_disabled') ?? ''))
    return removes ? [path, { label, action: 'remove', read: () => undefined }] : undefined
  }
  const action = getHclMemberOrNull(names, 'if_exists') === 'skip' ? 'yield' : 'write'
  if (kind !== undefined && posix.isAbsolute(written) && path.startsWith('../'))
    throw new HclNotConstantError('it writes a configuration file outside the unit')
  const syntax = path.endsWith('.json') ? 'json' : 'hcl'
  if (kind === 'variables') {
    // Few sources depend on a variable, so this waits until one does. By then, it is too late for assumptions.
    const generate = lazyHclValue(() => {
      const late = new TerragruntConditionAssumptions()
      const contents = new GenerateBlockRenderer(setting('contents'), syntax, late)
      const cause = contents.gap ?? late.cause
      if (cause !== undefined) throw cause
      return contents
    })
    return [path, { label, action, read: () => generate().json, syntax: () => generate().hclFilter?.parse() }]
  }
  if (kind === 'lock' || kind === 'test' || kind === 'symbols') text('contents')
  if (kind !== 'module') return [path, { label, action, read: () => text('contents') }]
  const contents = new GenerateBlockRenderer(setting('contents'), syntax, assumptions)
  if (contents.gap !== undefined) requirements.problems.push(createUnevaluableHclProblem(what, origin, contents.gap))
  const { unknownSetting } = contents
  if (unknownSetting !== undefined) {
    const problem = createUnevaluableHclProblem(`a line of a provider or resource in ${what}`, origin, unknownSetting)
    requirements.problems.push({ ...problem, isWarning: true, remedy: unknownSetting.remedy ?? UNKNOWN_SETTING_REMEDY })
  }
  const unknownValueProblem = () =>
    contents.unknown && createUnevaluableHclProblem(what, origin, contents.gap ?? contents.unknown)
  return [
    path,
    {
      label,
      action,
      length: contents.length,
      read: () => contents.json,
      syntax: () => contents.hclFilter?.parse(),
      unknownValueProblem,
    },
  ]
}

/** False if a path that cannot be evaluated ends with the extension of some other file. */
function mayBeConfiguration(path: HclExpression): boolean {
  const end = isExpressionKind(path, 'template') ? path.parts.at(-1) : undefined
  return typeof end !== 'string' || !/\.(?!(?:tf|tofu|tfvars|json|hcl)$)\w+$/.test(end)
}
