import { posix } from 'node:path'
import { isMirrorError } from '../../base/errors.ts'
import { parseModuleVersionConstraint } from '../protocol/versions/version-constraint.ts'
import { scanWithinBudget } from './budgeted-scan.ts'
import { scanComputedProviders } from './computed-providers.ts'
import type { ModuleConfiguration } from './configuration.ts'
import type { ModuleCallBlock } from './configuration-file.ts'
import { EMPTY_EVALUATION_SCOPE, evaluateExpression, type HclEvaluationScope } from './evaluation.ts'
import { getTerraformFileKind } from './file-names.ts'
import { evaluateSource } from './init-environment.ts'
import { addModuleDeclarationsOnce, mergeModuleFiles } from './module-declarations.ts'
import { createHclModuleScope, type InputVariableLookup, type TypedVariableLookup } from './module-scope.ts'
import {
  createRequirementLocation,
  evaluateHclOrReportProblem,
  evaluateHclStringArgument,
  type InitRequirements,
  type RequirementLocation,
  type RequirementScan,
  type RequirementScanProblem,
} from './requirement-scan.ts'
import { chargeScan, pauseScan, SCAN_STEPS } from './scan-budget.ts'
import { joinSourceTreePath, type SourceDirectory } from './source-tree.ts'
import { readSymbolLibrary, reportUnknownSymbolsSyntax, type SymbolsBlock } from './symbol-library.ts'

/** How a module is called. */
export interface ModuleCallContext {
  readonly inputs: TypedVariableLookup
  /** The directory that the client runs in, if it is in the same tree. */
  readonly root?: string
  /** The directories of the same tree that led here. */
  readonly chain?: readonly string[]
}

/** Reads the directory that a call leads to. */
export type CalledModuleScanner = (
  directory: SourceDirectory,
  scan: RequirementScan,
  caller: Omit<ModuleCallContext, 'inputs'>,
) => Promise<unknown>

/** A call with its evaluated source, and the directory that a local source is relative to. */
export interface EvaluatedModuleCall {
  readonly from: SourceDirectory
  readonly source: string
  readonly version?: string | undefined
  /** As in `RemoteModuleCall`. */
  readonly isVersionLiteral?: boolean
  readonly origin: RequirementLocation
  /** Terragrunt adds module files to this source, which therefore needs none of its own. */
  readonly receivesModuleFiles?: boolean | undefined
}

/** Clients fail on a cycle too, unless the arguments of the calls end it. */
export const CIRCULAR_MODULE_CALL_PROBLEM = {
  kind: 'unknown',
  reason: 'the call leads back to one of its callers, so it is not followed',
  remedy: 'Remove the cycle. If arguments end it, add what the deeper calls need to the command by name.',
} as const

const NO_CALLER: ModuleCallContext = { inputs: () => undefined }
const MISSING_LIBRARY_REMEDY = 'Correct the path, or check out its git submodule.'
const MISSING_TEST_MODULE_REMEDY =
  'The path must start where init runs. If init gets -test-directory, pass --env TF_CLI_ARGS=-test-directory=DIR. Otherwise, correct the path or check out its git submodule.'

/** Reads a module and the local modules that it calls. */
export async function scanModuleRequirements(
  directory: SourceDirectory,
  scan: RequirementScan,
  caller: ModuleCallContext = NO_CALLER,
): Promise<void> {
  const { tree, path } = directory
  const merge = async () => {
    // Other scans share the result, so canceling this scan must not abort it.
    const shared = { ...scan, signal: undefined }
    return (await mergeModuleFiles(directory, (await tree.files.list(path)) ?? [], shared)).merged()
  }
  const configuration = await tree.memoize(`module ${scan.client} ${path}`, () => scan.budget.runShared(merge))
  await scanModuleConfiguration(configuration, directory, scan, caller)
}

/** Reads a symbol library and the local libraries that it calls. `init` ignores the `.tf` files of a library. */
export async function scanSymbolLibrary(
  directory: SourceDirectory,
  scan: RequirementScan,
  { chain = [directory.path] }: Omit<ModuleCallContext, 'inputs'> = {},
): Promise<void> {
  for (const block of await readSymbolLibrary(directory, scan)) await scanSymbolsBlock(block, directory, scan, chain)
}

/** Reads a directory that no block calls, so that it may serve as a module or as a symbol library. */
export async function scanModuleOrLibrary(directory: SourceDirectory, scan: RequirementScan): Promise<void> {
  await scanWithinBudget(directory, scan, async () => {
    await scanModuleRequirements(directory, scan)
    await scanSymbolLibrary(directory, scan)
  })
}

/**
 * Evaluates the source and version of a block that calls a module, and follows it. By default, the called directory is
 * read as a module with the arguments of the block.
 */
export async function scanModuleCall(
  { name, attributes, file, line }: ModuleCallBlock & { readonly file: string },
  {
    directory,
    scope,
    ...caller
  }: { directory: SourceDirectory; scope: HclEvaluationScope } & Omit<ModuleCallContext, 'inputs'>,
  scan: RequirementScan,
  follow?: CalledModuleScanner,
): Promise<void> {
  await pauseScan(scan)
  const at = (argument: string) =>
    createRequirementLocation({ ...directory, path: file }, attributes.get(argument)?.line ?? line, scan)
  const evaluate = (argument: string) => evaluateHclStringArgument(attributes.get(argument), scope) ?? ''
  const text = (argument: string, compute: () => string) =>
    evaluateHclOrReportProblem(`the ${argument} of "${name}"`, at(argument), scan, compute)
  const invalid = (argument: string, reason: string) =>
    void scan.requirements.problems.push({ ...at(argument), kind: 'invalid', reason })
  const source = text('source', () => evaluateSource(directory.tree.files.environment, () => evaluate('source')))
  const version = text('version', () => evaluate('version'))
  chargeScan((name.length + (version?.length ?? 0)) * SCAN_STEPS.character)
  if (source === undefined || version === undefined) return
  if (source === '') return invalid('source', `Missing required argument: the module ${name} has no source`)
  try {
    if (version !== '') parseModuleVersionConstraint(version)
  } catch (error) {
    if (!isMirrorError(error)) throw error
    return invalid('version', error.message)
  }
  const inputs: InputVariableLookup = (variable) => {
    const item = attributes.get(variable)
    return item && evaluateExpression(item.value, scope)
  }
  // Inside a package, a call with a computed source or version is best effort.
  const isComputed = ['source', 'version'].some((each) => typeof (attributes.get(each)?.value ?? '') !== 'string')
  const origin =
    isComputed && directory.tree.files.exists === undefined ? { ...at('source'), optional: true } : at('source')
  const asModule: CalledModuleScanner = (called, inner, callContext) =>
    scanModuleRequirements(called, inner, { ...callContext, inputs })
  await followModuleCall(
    { from: directory, source, version: version || undefined, origin },
    createChildScan(scan, name),
    follow ?? asModule,
    caller,
  )
}

/** Follows a local source immediately, and records a remote source to be fetched later. */
export async function followModuleCall(
  { from, source, version, isVersionLiteral, origin, receivesModuleFiles }: EvaluatedModuleCall,
  scan: RequirementScan,
  follow: CalledModuleScanner,
  { root = from.path, chain = [] }: Omit<ModuleCallContext, 'inputs'> = {},
): Promise<void> {
  const { requirements } = scan
  const { tree } = from
  const addRemote = (remote: string, followRemote: CalledModuleScanner) =>
    void requirements.calls.push({
      ...origin,
      ...(scan.key && { key: scan.key }),
      source: remote,
      version,
      ...(isVersionLiteral && { isVersionLiteral }),
      follow: (to, inner) => scanWithinBudget(to, inner, () => followRemote(to, inner, {})),
    })
  chargeScan(SCAN_STEPS.call + source.length * SCAN_STEPS.character + chain.length * SCAN_STEPS.copy)
  if (!isLocalModuleSource(source)) return addRemote(source, follow)
  const written = joinSourceTreePath(from.path, source.replaceAll('\\', '/'))
  const { path } = toRealDirectory({ tree, path: written })
  const submodule = tree.files.submoduleSource?.(path)
  // It is fetched as a `//subdirectory`, but clients reach it by a local call.
  if (submodule !== undefined) return addRemote(submodule, (to, ...rest) => follow(toRealDirectory(to), ...rest))
  if (chain.includes(path))
    return void requirements.problems.push({ ...origin, ...CIRCULAR_MODULE_CALL_PROBLEM, optional: true })
  const hasConfiguration = (await tree.files.list(path)) !== undefined
  // An empty directory is probably a git submodule that is not checked out.
  const isUsable = hasConfiguration || (receivesModuleFiles && tree.files.hasEntries?.(path))
  if (!isUsable) {
    const explanation = explainMissingDirectory(source, written, origin.file)
    return void requirements.problems.push({
      ...origin,
      kind: 'missing',
      directory: tree.describe(path),
      ...explanation,
    })
  }
  requirements.called.add(path)
  // Terragrunt files and Stacks may be best effort, but that does not extend to the local modules that they name.
  const optional = getTerraformFileKind(posix.basename(origin.file)) === 'module' ? origin.optional : scan.optional
  await follow({ tree, path }, { ...scan, optional }, { root, chain: [...chain, path] })
}

export function isLocalModuleSource(source: string): boolean {
  return /^\.\.?(?:[/\\]|$)/.test(source)
}

function toRealDirectory({ tree, path }: SourceDirectory): SourceDirectory {
  return { tree, path: tree.files.realPath?.(path) ?? path }
}

function explainMissingDirectory(
  source: string,
  path: string,
  callingFile: string,
): Pick<RequirementScanProblem, 'reason' | 'remedy'> {
  if (`/${path}`.includes('/.terraform/modules/')) {
    return {
      reason: `cannot follow ${source}, because only init creates the directories below .terraform/modules`,
      remedy: 'Call that module by its own address, as in ADDRESS//DIRECTORY.',
    }
  }
  const reason = `the called directory ${source} does not exist, or has no configuration files`
  const isTest = getTerraformFileKind(posix.basename(callingFile)) === 'test'
  return isTest ? { reason, remedy: MISSING_TEST_MODULE_REMEDY } : { reason }
}

/** `chain` has only libraries, because a module may use its own directory as a library. */
async function scanSymbolsBlock(
  block: SymbolsBlock,
  directory: SourceDirectory,
  scan: RequirementScan,
  chain: readonly string[],
): Promise<void> {
  const { labels, body, file, line } = block
  const problems: InitRequirements['problems'] = []
  const inner = { ...scan, requirements: { ...scan.requirements, called: scan.requirements.libraries, problems } }
  scan.requirements.clients.add('tofu')
  reportUnknownSymbolsSyntax(block, directory, inner)
  // OpenTofu gives the call this name in `modules.json`.
  const call = { name: `symbols:${labels[0] ?? ''}`, attributes: body.attributes, file, line }
  await scanModuleCall(call, { directory, scope: EMPTY_EVALUATION_SCOPE, chain }, inner, scanSymbolLibrary)
  for (const problem of problems) {
    scan.requirements.problems.push({
      ...problem,
      ...(problem.kind === 'unknown' && { optional: true }),
      ...(problem.kind === 'missing' && { isLibrary: true, optional: true, remedy: MISSING_LIBRARY_REMEDY }),
    })
  }
}

export function createChildScan(scan: RequirementScan, name: string): RequirementScan {
  return scan.key === undefined ? scan : { ...scan, key: scan.key ? `${scan.key}.${name}` : name }
}

/** Reads the merged files of a module, and returns the scope of its expressions. */
export async function scanModuleConfiguration(
  configuration: ModuleConfiguration,
  directory: SourceDirectory,
  scan: RequirementScan,
  { inputs, root = directory.path, chain = [directory.path] }: ModuleCallContext,
): Promise<HclEvaluationScope> {
  await pauseScan(scan)
  await addModuleDeclarationsOnce(configuration, directory, scan)
  const scope = createHclModuleScope(configuration, { directory, root, inputs })
  await scanComputedProviders(configuration, { tree: directory.tree, scope }, scan)
  for (const block of configuration.libraries) await scanSymbolsBlock(block, directory, scan, [])
  for (const call of configuration.calls) await scanModuleCall(call, { directory, scope, root, chain }, scan)
  return scope
}
