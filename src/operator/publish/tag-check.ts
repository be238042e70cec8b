import { posix } from 'node:path'
import { type LocalGitContext, readCheckout } from '../../command-line/local-git.ts'
import { LOCK_FILE_NAME } from '../../terraform/hcl/lock-file.ts'
import { isTfOrTofuFile } from '../../terraform/hcl/module-check.ts'
import { mayHoldSecrets } from '../../terraform/module-archive/local-secrets.ts'
import {
  createPublishFileMatcher,
  formatPathListMessage,
  formatPathOption,
  listPathPrefixes,
  type ModuleFileSelection,
  type ModulePublishOptions,
} from './module-selection.ts'
import { findModuleTags, hasGitTags } from './module-tags.ts'
import { hasContentOfGitObject, listGitDifferences } from './tag-differences.ts'

export interface TagFindings extends Pick<ModuleFileSelection, 'errors' | 'strictErrors' | 'warnings'> {
  /** The paths that git reports as different, including those that no longer exist. */
  readonly paths: readonly string[]
}

/** How the release differs from one tag, apart from what the user has confirmed. */
interface TagComparison {
  readonly tag: string
  readonly paths: readonly string[]
  /** Published with content that the tag does not have. */
  readonly changed: readonly string[]
  /** In the tag, but not published. */
  readonly removed: readonly string[]
}

const NO_FINDINGS: TagFindings = { errors: [], strictErrors: [], warnings: [], paths: [] }
const NOT_COMPARED = 'The files were not compared with a git tag, because'

/** Compares a checkout with the tag of its version. Of several tags, uses the one with the fewest differences. */
export async function checkAgainstGitTag(
  selection: ModuleFileSelection,
  options: ModulePublishOptions,
): Promise<TagFindings> {
  if (selection.checkout === undefined) return NO_FINDINGS
  // A failure counts as much as the difference that it may hide.
  let severity: 'errors' | 'strictErrors' = 'errors'
  try {
    return await readCheckout(selection.checkout, async (git) => {
      if (git.mayLackObjects) severity = 'strictErrors'
      const { names, areCertain } = await findModuleTags(git, options)
      if (!areCertain) severity = 'strictErrors'
      const comparisons = await Array.fromAsync(names, (tag) => compare(git, tag, selection, options))
      const count = ({ changed, removed }: TagComparison) => changed.length + removed.length
      const [closest] = comparisons.sort((a, b) => count(a) - count(b))
      if (closest !== undefined) return report(closest, areCertain)
      if (!(await hasGitTags(git))) return NO_FINDINGS
      const warning = `${NOT_COMPARED} none of this module's tags ends with ${options.version}. If the version is already tagged, check its number, or run git fetch --tags.`
      return { ...NO_FINDINGS, warnings: [warning] }
    })
  } catch (error) {
    const message = `${NOT_COMPARED} git failed (fix that, or publish a fresh clone): ${(error as Error).message}`
    return { ...NO_FINDINGS, [severity]: [message] }
  }
}

async function compare(
  git: LocalGitContext,
  tag: string,
  selection: ModuleFileSelection,
  { include }: ModulePublishOptions,
): Promise<TagComparison> {
  // macOS may spell a name with other code points than git does.
  const entries = new Map(selection.entries.map((entry) => [entry.path.normalize(), entry]))
  const directories = new Set([...entries.keys()].flatMap((path) => listPathPrefixes(path).slice(0, -1)))
  const isConfirmed = createConfirmationMatcher(include)
  const differences = await listGitDifferences(git, `refs/tags/${tag}`)
  const [changed, removed]: [string[], string[]] = [[], []]
  for (const { path, objectId } of differences) {
    // What is not checked out has its own check.
    if (selection.isLeftOutOnPurpose(path) || selection.absent.includes(path)) continue
    const entry = entries.get(path.normalize())
    const exists = path.endsWith('/') ? directories.has(path.normalize()) : entry !== undefined
    // The files of that directory are reported, and excluding the path would exclude them too.
    const hasBecomeDirectory = directories.has(`${path.normalize()}/`)
    if (hasBecomeDirectory) continue
    const isPublished = exists && selection.reasonToLeaveOut(path) === undefined
    if (!isPublished) removed.push(path)
    else if (isConfirmed(path)) continue
    else if (entry === undefined || !(await hasContentOfGitObject(entry, objectId))) changed.push(path)
  }
  return { tag, paths: differences.map(({ path }) => path), changed, removed }
}

/** A pattern that adds generated files, such as `*.tf` or `.`, must not confirm a forgotten edit of the code. */
function createConfirmationMatcher(include: readonly string[]): (path: string) => boolean {
  const specific = include.filter((pattern) => /[^*./]/.test(pattern))
  const literal = specific.filter((pattern) => !/(?<!\\)[*?[]/.test(pattern))
  const [isIncluded, isIncludedLiterally] = [createPublishFileMatcher(specific), createPublishFileMatcher(literal)]
  return (path) => (isTfOrTofuFile(path) ? isIncludedLiterally(path) : isIncluded(path))
}

function report({ tag, paths, changed, removed }: TagComparison, isCertain: boolean): TagFindings {
  const toLeaveOut = new Set([...removed, ...changed.filter(mayHoldSecrets)])
  const describe = (some: readonly string[]): string[] => {
    const flags = some.map((path) => formatPathOption(toLeaveOut.has(path) ? '--exclude' : '--include', path))
    const remedy = `Publish a clean checkout of that tag, or pass another version. If the difference is intended, add:\n  ${flags.join(' ')}`
    return formatPathListMessage(`These files differ from the git tag ${tag}`, some).map((text) => `${text} ${remedy}`)
  }
  // `init` adds hashes to a lock file when a job tests the module, and clients do not read that file.
  const isLockFile = (path: string) => posix.basename(path) === LOCK_FILE_NAME
  const { errors = [], strictErrors = [] } = Object.groupBy([...changed, ...removed], (path) =>
    isCertain && !isLockFile(path) ? 'errors' : 'strictErrors',
  )
  return { errors: describe(errors), strictErrors: describe(strictErrors), warnings: [], paths }
}
