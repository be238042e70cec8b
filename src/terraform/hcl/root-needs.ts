import { attempt } from '../../base/errors.ts'
import { type FileKind, kindOfFile } from './file-names.ts'
import { readLock, readRootModule } from './module-needs.ts'
import type { Reading } from './needs.ts'
import { type Directory, joinPath } from './source-tree.ts'
import { readStack } from './stack-needs.ts'
import { readUnit, readUnitStack } from './terragrunt/needs.ts'

/** The kinds of files that make their directory a configuration. */
export const ROOT_FILES: readonly FileKind[] = ['module', 'lock', 'stack', 'terragruntUnit', 'terragruntStack']

/**
 * Finds what `init` installs in a root module, a Terraform Stack, or a Terragrunt unit or stack. Anything that cannot
 * be understood is recorded as a problem, and the scan continues.
 * @throws the signal's abort reason
 */
export async function readRoot(directory: Directory, scan: Reading): Promise<void> {
  const kinds = new Set((await directory.tree.files.list(directory.path))?.map(kindOfFile))
  if (kinds.has('stack')) {
    scan.needs.clients.add('terraform')
    await readStack(directory, scan)
  }
  if (kinds.has('terragruntStack')) await readUnitStack(directory, scan)
  if (!kinds.has('terragruntUnit')) return await readRootModule(directory, scan)
  // The lock file identifies the client before the unit's module is fetched, and counts even if the fetch fails.
  if (kinds.has('lock')) readLock(directory, scan)
  await readUnit(directory, scan)
}

const INFRASTRUCTURE = { resource: { labels: 2 }, module: { labels: 1 }, output: { labels: 1 } }

/**
 * The directories whose `terragrunt.hcl` the units below them include, and that have no resources, modules or
 * outputs. Probably nobody runs `init` there, even if a lock file or a backend suggests it.
 */
export async function findSharedParents(tree: Directory['tree'], roots: readonly Reading[]): Promise<Set<string>> {
  const parents = new Set(roots.flatMap(({ needs }) => [...needs.parents]))
  for (const path of parents) {
    for (const name of (await tree.files.list(path)) ?? []) {
      if (kindOfFile(name) !== 'module') continue
      const body = attempt(() => tree.parse(joinPath(path, name), INFRASTRUCTURE))
      if (body?.blocks.some(({ type }) => type in INFRASTRUCTURE) !== false) parents.delete(path)
    }
  }
  return parents
}
