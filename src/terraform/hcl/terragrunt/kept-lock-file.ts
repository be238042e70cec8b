import type { TerraformOrTofu } from '../../protocol/client-configuration.ts'
import { isInTerragruntStackDirectory } from '../file-names.ts'
import { LOCK_FILE_NAME } from '../lock-file.ts'
import { scanLockFile } from '../lock-file-scan.ts'
import { forkRequirementScan, type RequirementScan, type StackLockTarget } from '../requirement-scan.ts'
import {
  getSourceTreeParentPath,
  isBelowSourceTreePath,
  joinSourceTreePath,
  type SourceDirectory,
  SourceTree,
} from '../source-tree.ts'
import { isRemoteTerragruntSource } from './requirements.ts'

/** Terragrunt empties the destination before it downloads a `//subdirectory`, unless it uses its content store. */
export function mayEmptyDestination(source: string): boolean {
  const [address = ''] = source.split('?')
  return isRemoteTerragruntSource(source) && address.replace('://', '').includes('//')
}

/**
 * Finds the lock file that Terragrunt keeps when it copies a unit over these directories. The first one wins. It opens
 * no other file of a checkout: those are left over from an earlier run, and their values may be secret.
 */
export async function findKeptLockFile(directories: readonly SourceDirectory[]): Promise<SourceDirectory | undefined> {
  for (const { tree, path: directory } of directories) {
    const path = joinSourceTreePath(directory, LOCK_FILE_NAME)
    // Files of a package are readable once their directory is listed.
    if (tree.files.exists?.(path) === undefined) await tree.files.list(directory)
    if (tree.files.read(path) !== undefined) return { tree, path }
  }
  return undefined
}

/**
 * The directory of a generated unit, with the lock file of the `copies` that it is copied over, if any.
 * A lock file that Terragrunt may delete is scanned by itself, so that the unit can be installed with and without it.
 */
export async function keepLockFile(
  unit: SourceDirectory,
  {
    copies: directories,
    mayBeEmptied,
  }: { readonly copies: readonly SourceDirectory[]; readonly mayBeEmptied: boolean },
  scan: RequirementScan,
): Promise<SourceDirectory> {
  const lockFile = await findKeptLockFile(directories)
  if (lockFile === undefined) return unit
  const checkout = directories.at(-1)
  const isOfCheckout = lockFile.tree === checkout?.tree && getSourceTreeParentPath(lockFile.path) === checkout.path
  // Terragrunt deletes a file that it has copied with a nested stack, but keeps one that it has downloaded.
  if (mayBeEmptied || !isOfCheckout) {
    const directory = { ...lockFile, path: getSourceTreeParentPath(lockFile.path) }
    const alone = forkRequirementScan(scan)
    alone.requirements.isLockFileOnly = true
    scanLockFile(directory, alone)
    return unit
  }
  const { tree, path } = unit
  const { files } = tree.mount(joinSourceTreePath(path, LOCK_FILE_NAME), lockFile)
  const list = async (directory: string) => {
    const names = await files.list(directory)
    return directory === path ? [...(names ?? []), LOCK_FILE_NAME] : names
  }
  const locked = { tree: new SourceTree({ ...files, list }, tree), path }
  // The lock file identifies the client before the unit's module is fetched, and counts even if the fetch fails.
  scanLockFile(locked, scan)
  return locked
}

/**
 * Scans the lock files of a checkout in a stack's directory that are not at the `known` paths. Each belongs to a unit
 * that other variables would generate, or to a removed unit. That cannot be told, so a failure is only a warning.
 */
export function scanLockFilesAtOtherPaths(
  { tree, path }: SourceDirectory,
  known: readonly StackLockTarget[],
  scan: RequirementScan,
): void {
  const files = [...(tree.files.roots ?? [])]
    .filter(isInTerragruntStackDirectory)
    .map((directory) => joinSourceTreePath(directory, LOCK_FILE_NAME))
    .filter((file) => isBelowSourceTreePath(path, file) && tree.files.read(file) !== undefined)
  const atKnownPaths = new Set(selectLockFilesOfTargets(files, known))
  // The lock file of a removed unit must not decide which client the stack is read for.
  const extra = { ...scan, isExtra: true, requirements: { ...scan.requirements, clients: new Set<TerraformOrTofu>() } }
  for (const file of files.filter((each) => !atKnownPaths.has(each)))
    scanLockFile({ tree, path: getSourceTreeParentPath(file) }, forkRequirementScan(extra))
}

export function selectLockFilesOfTargets(files: readonly string[], targets: readonly StackLockTarget[]): string[] {
  if (targets.length === 0) return []
  const directories = new Set(targets.map(({ path }) => path))
  const trees = [...new Set(targets.flatMap(({ path, isRecursive }) => (isRecursive ? path : [])))]
  return files.filter(
    (file) => directories.has(getSourceTreeParentPath(file)) || trees.some((tree) => isBelowSourceTreePath(tree, file)),
  )
}
