import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { UncoveredDependency } from '../../admin-api/jobs.ts'
import { tryOrUndefined } from '../../base/errors.ts'
import type { ConfinedLocalDirectory, ConfinedLocalDirectoryEntry } from '../../command-line/local-directory.ts'
import { getTerraformFileKind } from '../../terraform/hcl/file-names.ts'
import { MAX_HCL_FILE_LENGTH } from '../../terraform/hcl/hcl-file-error.ts'
import { joinSourceTreePath, parseHclOrJson } from '../../terraform/hcl/source-tree.ts'

/**
 * Finds the files for `-var-file`, such as `prod.tfvars` or `env/prod.tfvars`, that set a variable used in one of this
 * root's sources or versions. We cannot know whether `init` gets such a file, and its values are not sent.
 */
export function findVarFilesIgnoredByWarm(
  local: ConfinedLocalDirectory,
  root: string,
  names: readonly string[],
): UncoveredDependency[] {
  if (names.length === 0) return []
  return listFiles(local, root).flatMap((file) =>
    readSettings(local, file)
      .filter(({ name }) => names.includes(name))
      .map(({ name, line }) => ({
        file,
        line,
        reason: `a source or version depends on var.${name}, and its value in this file for -var-file was not used`,
        remedy: `Run warm with --env 'TF_CLI_ARGS=-var ${name}=VALUE' for each value that init gets. With --pin, give each run its own set.`,
      })),
  )
}

function listFiles(local: ConfinedLocalDirectory, root: string): string[] {
  // The search for roots reports a directory that cannot be read.
  const list = (directory: string): ConfinedLocalDirectoryEntry[] => tryOrUndefined(() => local.list(directory)) ?? []
  const below = list(root)
    .filter(({ kind, name }) => kind === 'directory' && !name.startsWith('.'))
    .map(({ name }) => joinSourceTreePath(root, name))
    .filter((directory) => !list(directory).some(({ name }) => getTerraformFileKind(name) === 'module'))
  return [root, ...below].flatMap((directory) =>
    list(directory)
      .filter(({ kind, name }) => kind === 'file' && /\.tfvars(?:\.json)?$/.test(name))
      .filter(({ name }) => directory !== root || getTerraformFileKind(name) !== 'variables')
      .map(({ name }) => joinSourceTreePath(directory, name)),
  )
}

/** None if the file is unreadable or invalid, as templates and encrypted files are. */
function readSettings({ top }: ConfinedLocalDirectory, file: string): { name: string; line: number }[] {
  try {
    if (statSync(join(top, file)).size > MAX_HCL_FILE_LENGTH) return []
    const { attributes } = parseHclOrJson(file, readFileSync(join(top, file), 'utf8'), {})
    return Array.from(attributes, ([name, { line }]) => ({ name, line }))
  } catch {
    return []
  }
}
