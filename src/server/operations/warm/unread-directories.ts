import { posix } from 'node:path'
import { getTerraformFileKind } from '../../../terraform/hcl/file-names.ts'
import { ROOT_CONFIG_FILE_KINDS } from '../../../terraform/hcl/root-requirements.ts'
import { getSourceTreeParentPath } from '../../../terraform/hcl/source-tree.ts'
import type { WarmCoverageGap } from './parsed-warm-request.ts'

/**
 * For a request whose only root is the top directory. Warns of each other directory that looks like a root: none of its
 * files of some kind was read. So the lock file of a called module counts, but not a `.tofu` file beside a `.tf` file.
 */
export function warnOfUnreadDirectories(sent: Iterable<string>, read: ReadonlySet<string>): WarmCoverageGap[] {
  return [...Map.groupBy(sent, getSourceTreeParentPath)].flatMap(([directory, paths]) => {
    // For a Terragrunt stack, the command sends the files of all parent directories, in case a unit includes them.
    if (directory === '' || posix.basename(directory) === '..') return []
    const byKind = Map.groupBy(paths, (path) => getTerraformFileKind(posix.basename(path)))
    const groups = ROOT_CONFIG_FILE_KINDS.map((kind) => byKind.get(kind) ?? [])
    const [file] = groups.filter((group) => !group.some((path) => read.has(path))).flat()
    if (file === undefined) return []
    return {
      file,
      reason: 'this file was not read, because only the top directory is a root by default',
      remedy: `List all root modules in configurationRoots, as in ["", ${JSON.stringify(directory)}]. The top directory is "".`,
      isExtra: true,
    }
  })
}
