import { posix } from 'node:path'
import { getOrCompute } from '../../base/get-or-compute.ts'
import { DEFAULT_REGISTRIES } from '../protocol/default-registry.ts'
import { HclModuleFileMerger, type ModuleConfiguration } from './configuration.ts'
import { readFileDeclarations, TF_JSON_BLOCK_SCHEMA } from './configuration-file.ts'
import {
  getTerraformFileKind,
  isOverrideFile,
  isTofuFile,
  selectTerraformOrTofuFiles,
  tofuToTfFileName,
} from './file-names.ts'
import {
  addProviderToScan,
  createRequirementLocation,
  type InitRequirements,
  type RequirementScan,
} from './requirement-scan.ts'
import { pauseScan } from './scan-budget.ts'
import { joinSourceTreePath, type SourceDirectory, type SourceTree } from './source-tree.ts'

/** The lists of providers that a module's declarations were added to, and whether as optional ones. */
const declarations = new WeakMap<ModuleConfiguration, WeakMap<InitRequirements['providers'], boolean>>()

/** Parses and merges the files of a directory that the scan's client reads. `names` are those of all its files. */
export async function mergeModuleFiles(
  { tree, path }: SourceDirectory,
  names: readonly string[],
  scan: RequirementScan,
): Promise<HclModuleFileMerger> {
  const merger = new HclModuleFileMerger(DEFAULT_REGISTRIES[scan.client])
  const files = selectTerraformOrTofuFiles(names, 'module', scan.client)
  for (const name of [...files.filter((each) => !isOverrideFile(each)), ...files.filter(isOverrideFile)]) {
    const file = joinSourceTreePath(path, name)
    const parse = () => tree.parseOnce('declarations', file, TF_JSON_BLOCK_SCHEMA, readFileDeclarations)
    if (isOverrideFile(name)) merger.override(file, parse)
    else merger.add(file, parse)
    await pauseScan(scan)
  }
  return merger
}

/** What a module declares is the same in every call, and nested calls multiply. */
export async function addModuleDeclarationsOnce(
  configuration: ModuleConfiguration,
  directory: SourceDirectory,
  scan: RequirementScan,
): Promise<void> {
  const { requirements, optional } = scan
  const declared = getOrCompute(declarations, configuration, () => new WeakMap())
  // An optional declaration does not replace a required one.
  const wasOptional = declared.get(requirements.providers)
  if (wasOptional === false || wasOptional === optional) return
  declared.set(requirements.providers, optional)
  await detectClientsFromFiles(directory, scan)
  addDeclaredProvidersToScan(configuration, directory.tree, scan)
}

/** Adds the providers and problems of a merged configuration. */
export function addDeclaredProvidersToScan(
  { providers, problems }: ModuleConfiguration,
  tree: SourceTree,
  scan: RequirementScan,
): void {
  const withLocation = <T extends { file: string; line: number }>(each: T) => ({
    ...each,
    ...createRequirementLocation({ tree, path: each.file }, each.line, scan),
  })
  for (const provider of providers) addProviderToScan(withLocation(provider), scan)
  for (const problem of problems.map(withLocation)) {
    const isInTest = getTerraformFileKind(posix.basename(problem.file)) === 'test'
    scan.requirements.problems.push({ ...problem, optional: problem.optional || isInTest })
  }
}

async function detectClientsFromFiles(
  { tree, path }: SourceDirectory,
  { requirements }: RequirementScan,
): Promise<void> {
  const names = new Set(await tree.files.list(path))
  for (const name of [...names].filter(isTofuFile)) {
    requirements.clients.add('tofu')
    if (names.has(tofuToTfFileName(name))) requirements.clients.add('terraform')
  }
}
