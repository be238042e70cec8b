import { yieldToEventLoop } from '../../base/concurrency/event-loop.ts'
import { tryOrUndefined } from '../../base/errors.ts'
import { scanWithinBudget } from './budgeted-scan.ts'
import { getTerraformFileKind } from './file-names.ts'
import { scanLockFile } from './lock-file-scan.ts'
import type { RequirementScan } from './requirement-scan.ts'
import { scanRootModule } from './root-module.ts'
import { joinSourceTreePath, type SourceDirectory } from './source-tree.ts'
import { scanTerraformStack } from './stack-requirements.ts'
import { scanTerragruntUnit } from './terragrunt/requirements.ts'
import { scanTerragruntStack } from './terragrunt/stack.ts'

/**
 * Finds what `init` installs in a root module, a Terraform Stack, or a Terragrunt unit or stack. Anything that cannot
 * be understood is recorded as a problem, and the scan continues.
 * @throws MirrorError `OUT_OF_MEMORY`, or the signal's abort reason
 */
export async function scanRootRequirements(directory: SourceDirectory, scan: RequirementScan): Promise<void> {
  await scanWithinBudget(directory, scan, () => scanByFileKinds(directory, scan))
}

async function scanByFileKinds(directory: SourceDirectory, scan: RequirementScan): Promise<void> {
  const kinds = new Set((await directory.tree.files.list(directory.path))?.map(getTerraformFileKind))
  if (kinds.has('stack')) {
    scan.requirements.clients.add('terraform')
    await scanTerraformStack(directory, scan)
  }
  if (kinds.has('terragruntStack')) await scanTerragruntStack(directory, scan)
  if (!kinds.has('terragruntUnit')) return await scanRootModule(directory, scan)
  // The lock file identifies the client before the unit's module is fetched, and counts even if the fetch fails.
  if (kinds.has('lock')) scanLockFile(directory, scan)
  await scanTerragruntUnit(directory, scan)
}

/**
 * The directories that another root calls, and that are roots only because they have a lock file. Clients ignore the
 * lock file of a called module, so it is usually left over from one `init` long ago.
 */
export async function findCalledDirsWithLockFile(
  tree: SourceDirectory['tree'],
  roots: ReadonlyMap<string, RequirementScan>,
): Promise<Set<string>> {
  const listCalled = (callers: readonly [string, RequirementScan][]) =>
    new Set(callers.flatMap(([root, { requirements }]) => [...requirements.called].filter((path) => path !== root)))
  const candidates = new Set<string>()
  for (const path of listCalled([...roots])) {
    const scan = roots.get(path)
    if (path === '' || scan === undefined || scan.requirements.roots.has(path)) continue
    const kinds = new Set((await tree.files.list(path))?.map(getTerraformFileKind))
    const isUnitOrStack = kinds.has('terragruntUnit') || kinds.has('terragruntStack') || kinds.has('stack')
    if (kinds.has('lock') && !isUnitOrStack) candidates.add(path)
  }
  // Directories that only call each other stay roots.
  const calledByOthers = listCalled([...roots].filter(([root]) => !candidates.has(root)))
  return new Set([...candidates].filter((path) => calledByOthers.has(path)))
}

const INFRASTRUCTURE = { resource: { labels: 2 }, module: { labels: 1 }, output: { labels: 1 } }

/**
 * The directories whose `terragrunt.hcl` the units below them include, and that have no resources, modules or
 * outputs. Probably nobody runs `init` there, even if a lock file or a backend suggests it.
 */
export async function findTerragruntIncludeOnlyDirs(
  tree: SourceDirectory['tree'],
  roots: readonly RequirementScan[],
): Promise<Set<string>> {
  const parents = new Set(roots.flatMap(({ requirements }) => [...requirements.parents]))
  for (const path of parents) {
    for (const name of (await tree.files.list(path)) ?? []) {
      if (getTerraformFileKind(name) !== 'module') continue
      await yieldToEventLoop()
      const body = tryOrUndefined(() => tree.parse(joinSourceTreePath(path, name), INFRASTRUCTURE))
      if (body?.blocks.some(({ type }) => type in INFRASTRUCTURE) !== false) parents.delete(path)
    }
  }
  return parents
}
