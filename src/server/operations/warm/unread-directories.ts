import { posix } from 'node:path'
import { getTerraformFileKind } from '../../../terraform/hcl/file-names.ts'
import { ROOT_CONFIG_FILE_KINDS } from '../../../terraform/hcl/root-requirements.ts'
import { getSourceTreeParentPath } from '../../../terraform/hcl/source-tree.ts'
import type { WarmCoverageGap } from './parsed-warm-request.ts'

const REMEDY = 'List the directories of all root modules in configurationRoots. The top directory is "".'
/** For a Terragrunt stack, the command sends these files of all parent directories, in case a unit includes them. */
const PARENT_HCL_FILE = /^(?:\.\.\/)+[^/]+\.hcl$/

/**
 * For a request whose only root is the top directory. Warns of each other directory that looks like a root: it has
 * configuration that nothing calls, or a lock file that was not read.
 */
export function warnOfUnreadDirectories(sent: Iterable<string>, read: ReadonlySet<string>): WarmCoverageGap[] {
  const kindOf = (path: string) => getTerraformFileKind(posix.basename(path))
  const files = [...sent]
    .filter((path) => path.includes('/') && !PARENT_HCL_FILE.test(path))
    .filter((path) => ROOT_CONFIG_FILE_KINDS.some((kind) => kind === kindOf(path)))
  return [...Map.groupBy(files, getSourceTreeParentPath).values()].flatMap((paths) => {
    const unread = paths.filter((path) => !read.has(path))
    const isCalled = unread.length < paths.length
    const file = isCalled ? unread.find((path) => kindOf(path) === 'lock') : unread[0]
    if (file === undefined) return []
    const reason = 'this file was not read, because only the top directory is a root by default'
    return { file, reason, remedy: REMEDY, isExtra: true }
  })
}
