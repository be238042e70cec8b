import { DEFAULT_REGISTRIES } from '../protocol/default-registry.ts'
import { type ModulePackageFiles, readModuleTexts } from './module-check.ts'
import { mergeModuleFiles } from './module-declarations.ts'
import { isLocalModuleSource } from './module-requirements.ts'
import { createHclModuleScope } from './module-scope.ts'
import {
  createRequirementScan,
  evaluateHclStringArgument,
  type FileAndLine,
  type RequirementScan,
} from './requirement-scan.ts'
import { pauseScan } from './scan-budget.ts'
import { createInMemorySourceFileSystem, type SourceDirectory, SourceTree } from './source-tree.ts'
import { readSymbolLibrary } from './symbol-library.ts'
import { HclNotConstantError, tryEvaluateHcl } from './value.ts'

export interface LocalModuleCalls {
  /** With forward slashes. */
  readonly sources: Set<string>
  /** The places that may have further local calls. A `reason` has no text from the file. */
  readonly unknown: (FileAndLine & { readonly reason: string })[]
}

/**
 * The local calls of modules and symbol libraries that either client finds in one directory, whoever calls it. A file
 * with a syntax error has none, because clients reject it.
 * @throws ScanBudgetExceededError, any error from reading a file, or the signal's abort reason
 */
export async function readLocalModuleCalls(
  path: string,
  files: ModulePackageFiles,
  signal: AbortSignal | undefined,
): Promise<LocalModuleCalls> {
  const tree = new SourceTree(createInMemorySourceFileSystem(await readModuleTexts(files)))
  const calls: LocalModuleCalls = { sources: new Set(), unknown: [] }
  for (const client of ['terraform', 'tofu'] as const) {
    const scan = createRequirementScan({ client, defaultOrigin: DEFAULT_REGISTRIES[client], signal })
    await addCallsOfClient(calls, { tree, path }, scan)
  }
  return calls
}

async function addCallsOfClient(
  { sources, unknown }: LocalModuleCalls,
  directory: SourceDirectory,
  scan: RequirementScan,
): Promise<void> {
  const names = (await directory.tree.files.list(directory.path)) ?? []
  const configuration = (await mergeModuleFiles(directory, names, scan)).merged()
  const symbolsBlocks = [...configuration.libraries, ...(await readSymbolLibrary(directory, scan))]
  const blocks = [...configuration.calls, ...symbolsBlocks.map(({ file, line, body }) => ({ file, line, ...body }))]
  const scope = createHclModuleScope(configuration, { directory, root: directory.path, inputs: getUnknownInput })
  for (const { file, line, attributes } of blocks) {
    const source = tryEvaluateHcl(() => evaluateHclStringArgument(attributes.get('source'), scope) ?? '')
    if (source instanceof HclNotConstantError) unknown.push({ file, line, reason: 'has a source that is not constant' })
    else if (isLocalModuleSource(source)) sources.add(source.replaceAll('\\', '/'))
    await pauseScan(scan)
  }
  for (const { kind, isWarning, file, line } of [...configuration.problems, ...scan.requirements.problems]) {
    if (kind === 'unknown' && !isWarning) unknown.push({ file, line, reason: 'cannot be read completely' })
  }
}

/** A default says nothing, because any caller can set the variable. */
function getUnknownInput(name: string): never {
  throw new HclNotConstantError(`the caller sets var.${name}`)
}
