import { TERRAGRUNT_STACK_DIRECTORY } from '../file-names.ts'
import { getBlocksOfType, type HclBlock } from '../hcl-body.ts'
import { evaluateSource } from '../init-environment.ts'
import { LOCK_FILE_NAME } from '../lock-file.ts'
import type { CalledModuleScanner } from '../module-requirements.ts'
import {
  createRequirementLocation,
  evaluateHclOrReportProblem,
  forkRequirementScan,
  InitRequirements,
  type RequirementLocation,
  type RequirementScan,
  type StackLockTarget,
} from '../requirement-scan.ts'
import { trackRunnerVariables } from '../runner-variables.ts'
import { chargeScan, pauseScan, SCAN_STEPS } from '../scan-budget.ts'
import { joinSourceTreePath, type SourceDirectory } from '../source-tree.ts'
import { asHclString, getHclMemberOrNull, HclNotConstantError, lazyHclValue, tryEvaluateHcl } from '../value.ts'
import { expandStackBlock, type StackBlockInstance } from './expansion.ts'
import type { TerragruntFile } from './file.ts'
import { findKeptLockFile, keepLockFile, mayEmptyDestination, scanLockFilesAtOtherPaths } from './kept-lock-file.ts'
import { evaluateTerragruntArgument, type TerragruntConfigLayer } from './layers.ts'
import {
  followTerragruntSource,
  noteSourceUpdatedWithCas,
  openTerragruntFile,
  type StackGeneration,
  scanTerragruntUnit,
} from './requirements.ts'
import { warnOfUnknownTerragruntNames } from './unknown-names.ts'

const MAX_STACK_DEPTH = 10

/** What a nested stack gets from the stacks around it. */
interface StackNesting {
  readonly depth: number
  /** The directories that were copied over each other at the path of the stack, the last copy first. */
  readonly copies: readonly SourceDirectory[]
  /** Terragrunt may delete what the checkout has at the path of the stack. */
  readonly mayBeEmptied: boolean
  /** Shared by all stacks of a root. */
  readonly used: { instances: number }
}

interface OpenStack extends StackNesting {
  readonly directory: SourceDirectory
  readonly generated: StackGeneration | undefined
  /** Where it generates its units and stacks. That is not complete if it depends on a variable, or is unknown. */
  readonly placement: { readonly targets: StackLockTarget[]; isComplete: boolean }
}

/** A `unit` or `stack` block. */
type StackBlock = HclBlock & { readonly layer: TerragruntConfigLayer }

/** Reads a `terragrunt.stack.hcl`: each unit and stack, as if it were copied to where Terragrunt generates it. */
export async function scanTerragruntStack(
  directory: SourceDirectory,
  scan: RequirementScan,
  generated?: StackGeneration,
  nesting: StackNesting = {
    depth: 1,
    copies: [directory],
    mayBeEmptied: false,
    used: { instances: 0 },
  },
): Promise<void> {
  const stack: OpenStack = { ...nesting, directory, generated, placement: { targets: [], isComplete: true } }
  const file = await openTerragruntFile(directory, 'terragruntStack', scan, generated)
  if (file === undefined) return allowAnyLockFile(stack, scan)
  for (const block of await listBlocks(file, stack, scan)) {
    await pauseScan(scan)
    const instances = evaluatePlacement(nameOf(block), locationOf(block, stack, scan), stack, scan, () => {
      if (stack.depth > MAX_STACK_DEPTH)
        throw new HclNotConstantError(`it is nested more than ${MAX_STACK_DEPTH} stacks deep`)
      return expandStackBlock(block.layer, block.body, directory.tree.files.environment, stack.used)
    })
    for (const instance of instances ?? []) {
      await pauseScan(scan)
      if (block.type === 'unit') scan.budget.extend()
      chargeScan(SCAN_STEPS.instance)
      await scanInstance(block, instance, stack, instance.isDisabled ? discardRequirements(scan) : scan)
    }
  }
  if (!stack.placement.isComplete) allowAnyLockFile(stack, scan)
}

/** The blocks of the file and of those that it includes. An autoinclude block replaces those with the same name. */
async function listBlocks(file: TerragruntFile, stack: OpenStack, scan: RequirementScan): Promise<StackBlock[]> {
  const { directory, generated } = stack
  const included = file.includes.flatMap((block) => {
    const location = createRequirementLocation({ ...directory, path: file.path }, block.line, scan)
    const other = evaluatePlacement('the include block', location, stack, scan, () => file.included(block))
    if (other === undefined) return []
    // Its blocks see the names of the stack, except that `path` also has `include`.
    const names = new Map(file.scope.names).set('path', () => getHclMemberOrNull(other.scope.names, 'path'))
    return [{ path: other.path, body: other.body, scope: { ...file.scope, names } }]
  })
  const auto = await openTerragruntFile(directory, 'terragruntStackAutoinclude', scan, generated)
  const blocksOf = (layers: readonly TerragruntConfigLayer[]) =>
    layers.flatMap((layer) =>
      layer.body.blocks.filter(({ type }) => type === 'unit' || type === 'stack').map((block) => ({ layer, ...block })),
    )
  const overrides = auto ? [{ ...auto, scope: file.scope }] : (generated?.overrides ?? [])
  for (const layer of [...included, file, ...overrides]) warnOfUnknownTerragruntNames(directory.tree, layer, scan)
  const overriding = blocksOf(overrides)
  const replaced = new Set(overriding.map(nameOf))
  return [...blocksOf([...included, file]).filter((block) => !replaced.has(nameOf(block))), ...overriding]
}

async function scanInstance(
  block: StackBlock,
  { layer, isDisabled }: StackBlockInstance,
  stack: OpenStack,
  scan: RequirementScan,
): Promise<void> {
  const { directory, generated } = stack
  const origin = locationOf(block, stack, scan)
  const argument = (name: string) => evaluateTerragruntArgument(layer, name, block.body)
  const target = evaluatePlacement(nameOf(block), origin, stack, scan, () => {
    const below = argument('no_dot_terragrunt_stack') === true ? '' : TERRAGRUNT_STACK_DIRECTORY
    // A block without instances has no path, and any path will do to find what its source calls.
    const hasNoPath = isDisabled && tryEvaluateHcl(() => argument('path')) instanceof HclNotConstantError
    return joinSourceTreePath(below, hasNoPath ? 'disabled' : asHclString(argument('path')))
  })
  if (target === undefined) return
  const { value: source, variables } = trackRunnerVariables(() =>
    evaluateHclOrReportProblem(nameOf(block), origin, scan, () =>
      evaluateSource(directory.tree.files.environment, () => asHclString(argument('source'))),
    ),
  )
  noteSourceUpdatedWithCas(directory, layer, block.body, scan, generated)
  const path = joinSourceTreePath(directory.path, target)
  const copies = stack.copies.map((copy) => ({ ...copy, path: joinSourceTreePath(copy.path, target) }))
  const ownValues = lazyHclValue(() => argument('values'))
  const values = new Map(generated?.values).set(path, ownValues)
  const overrides = getBlocksOfType(block.body, 'autoinclude').map(({ body }) => ({
    path: layer.path,
    scope: layer.scope,
    body,
  }))
  const lockTarget = { path, isRecursive: block.type === 'stack' }
  stack.placement.targets.push(lockTarget)
  const mayBeEmptied = stack.mayBeEmptied || mayEmptyDestination(source ?? '')
  let isRead = false
  let isFetched = generated?.isFetched ?? false
  if (source !== undefined) scan.requirements.generated.set(path, undefined)
  const follow: CalledModuleScanner = async (from, inner) => {
    isRead = true
    const generation = { values, source: from, overrides, isFetched }
    // Files of a package are readable once their directory is listed.
    const names = await from.tree.files.list(from.path)
    if (variables.length === 0) inner.requirements.generated.set(path, names)
    const copy = { tree: directory.tree.mount(path, from), path }
    if (block.type === 'stack') {
      const nesting = { depth: stack.depth + 1, copies: [from, ...copies], mayBeEmptied, used: stack.used }
      return await scanTerragruntStack(copy, inner, generation, nesting)
    }
    const unitScan = forkRequirementScan(isRequiredRoot(copies.at(-1)) ? { ...inner, optional: false } : inner)
    if (names?.includes(LOCK_FILE_NAME)) return await scanTerragruntUnit(copy, unitScan, generation)
    inner.requirements.lockTargets.push(lockTarget)
    await scanTerragruntUnit(await keepLockFile(copy, { copies, mayBeEmptied }, unitScan), unitScan, generation)
  }
  if (source !== undefined) await followTerragruntSource({ from: directory, source, origin }, scan, follow, generated)
  // From now on, `follow` can only get a remote source.
  isFetched = true
  if (!isRead || variables.length > 0) scan.requirements.lockTargets.push(lockTarget)
  // A scan that fetches nothing must open the lock file too, so that it is sent.
  if (!isRead && !isDisabled && block.type === 'unit') await findKeptLockFile(copies)
}

/** A unit decides the exit code if the directory that it is generated in would do so as a root. */
function isRequiredRoot(directory: SourceDirectory | undefined): boolean {
  if (directory === undefined) return false
  const { tree, path } = directory
  return tree.files.roots?.has(path) === true && !tree.files.isOptional?.(path)
}

/** Like `evaluateHclOrReportProblem`, for something that decides at which paths the stack generates its units. */
function evaluatePlacement<T>(
  what: string,
  location: RequirementLocation,
  stack: OpenStack,
  scan: RequirementScan,
  compute: () => T,
): T | undefined {
  const { value, variables } = trackRunnerVariables(() => evaluateHclOrReportProblem(what, location, scan, compute))
  if (value === undefined || variables.length > 0) stack.placement.isComplete = false
  return value
}

function allowAnyLockFile({ directory, copies, placement }: OpenStack, scan: RequirementScan): void {
  scan.requirements.lockTargets.push({ path: directory.path, isRecursive: true })
  scanLockFilesAtOtherPaths(copies.at(-1) ?? directory, placement.targets, scan)
}

/** A disabled unit needs nothing, but its local source is still read. Otherwise that would be taken for a root. */
function discardRequirements(scan: RequirementScan): RequirementScan {
  const { called, parents } = scan.requirements
  return { ...scan, requirements: { ...new InitRequirements(), called, parents } }
}

function nameOf({ type, labels }: StackBlock): string {
  return `the ${type} "${labels[0]}"`
}

function locationOf({ layer, body, line }: StackBlock, { directory }: OpenStack, scan: RequirementScan) {
  return createRequirementLocation(
    { ...directory, path: layer.path },
    body.attributes.get('source')?.line ?? line,
    scan,
  )
}
