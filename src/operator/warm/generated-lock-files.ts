import { join } from 'node:path'
import type { UncoveredDependency } from '../../admin-api/jobs.ts'
import { walkDirectories } from '../../command-line/directory-walk.ts'
import type { ConfinedLocalDirectory } from '../../command-line/local-directory.ts'
import {
  classifyStackLockFiles,
  printSkippedStackLockFiles,
  type StackLockFiles,
} from '../../command-line/stack-lock-files.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import { isInTerragruntStackDirectory } from '../../terraform/hcl/file-names.ts'
import { LOCK_FILE_NAME } from '../../terraform/hcl/lock-file.ts'
import { joinSourceTreePath } from '../../terraform/hcl/source-tree.ts'

/**
 * Searches the directories of Terragrunt stacks for the lock files of their units. Only the mirror learns the paths of
 * the units of a remote stack, so the files cannot be opened by name. `top` is the directory as the user named it.
 */
export async function findGeneratedLockFiles(
  top: string,
  local: ConfinedLocalDirectory,
  stacks: readonly string[],
): Promise<StackLockFiles> {
  // The search for roots reports the other directories.
  const onSkipped = ({ file, reason }: UncoveredDependency) => {
    if (isInTerragruntStackDirectory(file)) printNotice(`${join(top, file)}: ${reason}`)
  }
  const directories = walkDirectories(local, {
    from: stacks,
    entersStacks: true,
    recursive: true,
    exclude: [],
    onSkipped,
  })
  const files = [...directories]
    .filter(({ entries }) => entries.some(({ name }) => name === LOCK_FILE_NAME))
    .map(({ path }) => joinSourceTreePath(path, LOCK_FILE_NAME))
  const found = await classifyStackLockFiles(local, stacks, files)
  printSkippedStackLockFiles(top, found)
  return found
}
