import { readFileDeclarations } from './configuration-file.ts'
import type { HclEvaluationScope } from './evaluation.ts'
import { selectTerraformOrTofuFiles } from './file-names.ts'
import { getBlocksOfType, type HclBody } from './hcl-body.ts'
import { readTfVar } from './init-environment.ts'
import type { HclJsonBlockSchema } from './json-syntax.ts'
import { LOCK_FILE_NAME } from './lock-file.ts'
import { scanLockFile } from './lock-file-scan.ts'
import { mergeModuleFiles } from './module-declarations.ts'
import {
  type CalledModuleScanner,
  createChildScan,
  scanModuleCall,
  scanModuleConfiguration,
  scanModuleRequirements,
} from './module-requirements.ts'
import { createVariableType, type InputVariableLookup, type TypedVariableLookup } from './module-scope.ts'
import { parseScannedFileOrReport, type RequirementScan } from './requirement-scan.ts'
import { chargeScan, pauseScan, SCAN_STEPS } from './scan-budget.ts'
import { joinSourceTreePath, type SourceDirectory } from './source-tree.ts'
import { warnOfUnknownBlocks } from './unknown-blocks.ts'
import { findVarInTfCliArgsEnv, getTestDirectory } from './variable-arguments.ts'
import { AutoLoadedTfvars } from './variable-files.ts'
import { TF_VAR_PREFIX } from './withheld-tf-var.ts'

const VARIABLES = { variables: { labels: 0 } }
const TEST_SCHEMA: HclJsonBlockSchema = {
  ...VARIABLES,
  run: { labels: 1, blocks: { module: { labels: 0 }, ...VARIABLES } },
  provider: { labels: 1 },
}

/**
 * Reads a root module as `init` does: with its variable files, lock file and tests. `given` has the values that reach
 * the client as `TF_VAR_…` unless that is already set, and `forced` overrides all other values.
 */
export async function scanRootModule(
  directory: SourceDirectory,
  scan: RequirementScan,
  {
    given,
    forced,
    testDirectory,
  }: { given?: InputVariableLookup; forced?: TypedVariableLookup; testDirectory?: string } = {},
): Promise<void> {
  const { tree, path } = directory
  const names = (await tree.files.list(path)) ?? []
  if (names.includes(LOCK_FILE_NAME)) scanLockFile(directory, scan)
  const variables = AutoLoadedTfvars.of(directory, names)
  const { environment } = tree.files
  const inputs: TypedVariableLookup = (name, type) => {
    const overriding = forced?.(name, type)
    if (overriding !== undefined) return overriding
    const argument = findVarInTfCliArgsEnv(name, environment)
    if (argument !== undefined) return type.read(argument)
    const inFile = variables.get(name)
    if (inFile !== undefined) return inFile
    if (environment?.has(TF_VAR_PREFIX + name)) return readTfVar(environment, name, type)
    const value = given?.(name)
    return value === undefined ? undefined : type.read(value)
  }
  const tests = await readTests(directory, testDirectory ?? getTestDirectory(environment), scan)
  const merger = await mergeModuleFiles(directory, names, scan)
  // Only OpenTofu installs the providers that test files configure, and applies their versions to the root.
  for (const { file, body } of scan.client === 'tofu' ? tests : []) {
    merger.addTestProviders(file, () => readFileDeclarations({ ...body, blocks: getBlocksOfType(body, 'provider') }))
  }
  const configuration = merger.merged()
  if (configuration.hasBackend || tests.length > 0) scan.requirements.roots.add(path)
  const scope = await scanModuleConfiguration(configuration, directory, scan, { inputs })
  const declaredInputs: InputVariableLookup = (name) => {
    const declared = configuration.variables.get(name)
    return declared && inputs(name, createVariableType(name, declared))
  }
  await scanTestModules(tests, { directory, scope, inputs: declaredInputs }, scan)
}

/**
 * Follows the modules that tests run. During `init`, Terraform gives them the values that the root was given, and
 * OpenTofu the `variables` of the run. Neither gives them the `variables` of the file.
 */
async function scanTestModules(
  tests: readonly { file: string; body: HclBody }[],
  { directory, scope, inputs }: { directory: SourceDirectory; scope: HclEvaluationScope; inputs: InputVariableLookup },
  scan: RequirementScan,
): Promise<void> {
  // A directory that only tests call stays a root: it is often an example.
  const testing = { ...scan, optional: true, requirements: { ...scan.requirements, called: new Set<string>() } }
  const withRootInputs: CalledModuleScanner = (called, inner, caller) =>
    scanModuleRequirements(called, inner, { ...caller, inputs })
  const follow = scan.client === 'terraform' ? withRootInputs : undefined
  for (const { file, body } of tests) {
    warnOfUnknownBlocks({ tree: directory.tree, path: file, body }, 'test', scan)
    const fileScan = createChildScan(testing, `test.${file.replace(/\.\w+\.\w+$/, '').replaceAll('/', '.')}`)
    for (const run of getBlocksOfType(body, 'run')) {
      const values = getBlocksOfType(run.body, 'variables').flatMap((each) => [...each.body.attributes])
      for (const { body: module, line } of getBlocksOfType(run.body, 'module')) {
        const attributes = new Map([...values, ...module.attributes])
        chargeScan(attributes.size * SCAN_STEPS.copy)
        const call = { name: run.labels[0] ?? '', attributes, file, line }
        await scanModuleCall(call, { directory, scope, root: directory.path }, fileScan, follow)
      }
    }
  }
}

async function readTests(
  { tree, path }: SourceDirectory,
  testDirectory: string,
  scan: RequirementScan,
): Promise<{ file: string; body: HclBody }[]> {
  const tests: { file: string; body: HclBody }[] = []
  for (const directory of new Set([path, tree.resolve(path, testDirectory)])) {
    for (const name of selectTerraformOrTofuFiles((await tree.files.list(directory)) ?? [], 'test', scan.client)) {
      const file = joinSourceTreePath(directory, name)
      const body = parseScannedFileOrReport({ tree, path: file }, { ...scan, optional: true }, () =>
        tree.parse(file, TEST_SCHEMA),
      )
      if (body !== undefined) tests.push({ file, body })
      await pauseScan(scan)
    }
  }
  return tests
}
