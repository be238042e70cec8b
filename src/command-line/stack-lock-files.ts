import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { tryOrUndefined } from '../base/errors.ts'
import { pluralize } from '../base/plural.ts'
import { getTerraformFileKind, isInTerragruntStackDirectory } from '../terraform/hcl/file-names.ts'
import { MAX_HCL_FILE_LENGTH } from '../terraform/hcl/hcl-file-error.ts'
import { LOCK_FILE_NAME } from '../terraform/hcl/lock-file.ts'
import { createRequirementScan } from '../terraform/hcl/requirement-scan.ts'
import { isBelowSourceTreePath, joinSourceTreePath, SourceTree } from '../terraform/hcl/source-tree.ts'
import { selectLockFilesOfTargets } from '../terraform/hcl/terragrunt/kept-lock-file.ts'
import { scanTerragruntStack } from '../terraform/hcl/terragrunt/stack.ts'
import { DEFAULT_REGISTRIES } from '../terraform/protocol/default-registry.ts'
import { selectGitIgnoredFiles } from './git-ignored-files.ts'
import { ConfinedLocalDirectory } from './local-directory.ts'
import { printNotice } from './terminal/output.ts'

/** Paths of lock files. No path is in two lists, and those of other roots are in none. */
export interface StackLockFiles {
  /** A stack uses them, or may do so: a remote source is not fetched here. */
  readonly used: readonly string[]
  /** They are below `.terragrunt-stack`, and a fresh checkout would not have them. */
  readonly ignored: readonly string[]
  /** The source of their unit has a lock file of its own. */
  readonly overwritten: readonly string[]
  /** They are below `.terragrunt-stack`, but their unit is no longer generated, or they are not a unit's at all. */
  readonly unused: readonly string[]
  /** Why git could not be queried for a stack. None of that stack's files is then in `ignored`. */
  readonly gitFailure: string | undefined
}

/** Finds out which lock files count for the units of these Terragrunt stacks. */
export async function classifyStackLockFiles(
  local: ConfinedLocalDirectory,
  stacks: readonly string[],
  lockFiles: readonly string[],
): Promise<StackLockFiles> {
  const tree = openCheckout(local)
  const used = new Set<string>()
  const ignored = new Set<string>()
  const overwritten = new Set<string>()
  const copies = new Set<string>()
  let gitFailure: string | undefined
  for (const stack of stacks) {
    const own = lockFiles.filter((file) => isBelowSourceTreePath(stack, file))
    if (own.length === 0) continue
    // Terragrunt replaces the file of a stack that another stack generates.
    if (copies.has(stack)) continue
    const leftovers = await listIgnoredByGit(local, stack, own.filter(isInTerragruntStackDirectory)).catch(
      (error: Error) => {
        gitFailure ??= error.message
        return []
      },
    )
    for (const file of leftovers) ignored.add(file)
    const scan = createRequirementScan({ client: 'tofu', defaultOrigin: DEFAULT_REGISTRIES.tofu })
    await scanTerragruntStack({ tree, path: stack }, scan)
    const { lockTargets, generated } = scan.requirements
    for (const file of selectLockFilesOfTargets(own, lockTargets)) used.add(file)
    for (const [path, names] of generated) {
      if (names !== undefined) copies.add(path)
      if (names?.includes(LOCK_FILE_NAME)) overwritten.add(joinSourceTreePath(path, LOCK_FILE_NAME))
    }
  }
  const committed = lockFiles.filter((file) => !ignored.has(file))
  const kept = committed.filter((file) => !overwritten.has(file))
  return {
    used: kept.filter((file) => used.has(file)),
    ignored: [...ignored],
    overwritten: committed.filter((file) => overwritten.has(file)),
    unused: kept.filter((file) => !used.has(file) && isInTerragruntStackDirectory(file)),
    gitFailure,
  }
}

/** Says which lock files do not count. `top` is the directory as the user named it. */
export function printSkippedStackLockFiles(
  top: string,
  { ignored, overwritten, unused, gitFailure }: StackLockFiles,
): void {
  const report = (files: readonly string[], which: string) => {
    const [first] = files
    if (first === undefined) return
    const example = `${files.length > 1 ? ', such as' : ':'} ${join(top, first)}`
    printNotice(`skipped ${pluralize(files.length, 'lock file')} ${which}${example}`)
  }
  if (gitFailure !== undefined)
    printNotice(
      `warning: cannot tell which lock files git ignores (${gitFailure}). Those that an earlier run left in .terragrunt-stack count too, so delete them or use a fresh checkout.`,
    )
  report(ignored, 'that git ignores')
  report(overwritten, "that Terragrunt overwrites with the lock file of the unit's source")
  report(unused, 'where the stack generates no unit')
  if (unused.length > 0)
    printNotice(
      'If you removed a unit, delete its directory. Otherwise, "terragrunt stack run" still runs a copy that it generated earlier.',
    )
}

/** Lists only what decides where units are generated, and whether they bring a lock file. */
function openCheckout(local: ConfinedLocalDirectory): SourceTree {
  const isNeeded = (name: string) => /^(?:terragrunt|lock)/.test(getTerraformFileKind(name) ?? '')
  const read = (path: string) => {
    const file = join(local.top, path)
    const isReadable = local.find(path)?.kind === 'file' && statSync(file).size <= MAX_HCL_FILE_LENGTH
    return isReadable ? readFileSync(file, 'utf8') : undefined
  }
  return new SourceTree({
    list: async (path) => tryOrUndefined(() => local.list(path).flatMap(({ name }) => (isNeeded(name) ? name : []))),
    read: (path) => tryOrUndefined(() => read(path)),
    exists: (path) => local.find(path) !== undefined,
    location: local.location,
  })
}

/**
 * If git ignores the stack itself, all files count.
 * @throws Error if git cannot tell
 */
async function listIgnoredByGit(
  local: ConfinedLocalDirectory,
  stack: string,
  files: readonly string[],
): Promise<string[]> {
  if (files.length === 0) return []
  // The stack may be in a repository of its own, such as a submodule.
  const directory = new ConfinedLocalDirectory(join(local.top, stack))
  const stackFile = 'terragrunt.stack.hcl'
  const fromStack = (file: string) => (stack === '' ? file : file.slice(stack.length + 1))
  const ignored = new Set(await selectGitIgnoredFiles(directory, [stackFile, ...files.map(fromStack)]))
  return ignored.has(stackFile) ? [] : files.filter((file) => ignored.has(fromStack(file)))
}
