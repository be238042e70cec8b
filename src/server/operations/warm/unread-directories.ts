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

/**
 * Warns of each Terragrunt source without configuration that lies above all the files that were sent. It may have only
 * subdirectories, but its own files may also have been left out.
 */
export function warnOfUnsentSources(sent: readonly string[], sources: Iterable<string>): WarmCoverageGap[] {
  return [...sources]
    .filter((source) => isAboveAll(source, sent))
    .map((source) => ({
      file: source || '.',
      reason: 'a Terragrunt unit has this directory as its source, but only files below it were sent',
      remedy: 'Send the files of that directory too, or use "terramirror warm".',
      isExtra: true,
    }))
}

/** True if the directory is outside of the request's top directory, or if one of its subdirectories has all paths. */
function isAboveAll(directory: string, paths: readonly string[]): boolean {
  if (directory.endsWith('..')) return true
  const prefix = directory === '' ? '' : `${directory}/`
  const [subdirectory] = paths[0]?.slice(prefix.length).split('/') ?? []
  return paths.every((path) => path.startsWith(`${prefix}${subdirectory}/`))
}
