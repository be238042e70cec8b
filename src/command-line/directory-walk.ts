import { posix } from 'node:path'
import type { UncoveredDependency } from '../admin-api/jobs.ts'
import { isToolDirectory, TERRAGRUNT_STACK_DIRECTORY } from '../terraform/hcl/file-names.ts'
import type { ConfinedLocalDirectory, ConfinedLocalDirectoryEntry } from './local-directory.ts'

const MAX_DIRECTORIES = 100_000

export interface DirectoryWalkOptions {
  /** Where to begin; by default at the top directory. */
  readonly from?: readonly string[]
  readonly recursive: boolean
  /** Also visits `.terragrunt-stack`. It has copies of units, and the lock files that `init` wrote for them. */
  readonly entersStacks?: boolean
  /** Globs relative to the top directory. A glob without a slash matches a name at any depth. */
  readonly exclude: readonly string[]
  /** Skips further directories, by their path from the top. */
  readonly isExcluded?: (path: string) => boolean
  /** Called for each directory that could not be visited. */
  readonly onSkipped: (skipped: UncoveredDependency) => void
}

/**
 * Visits a directory and its subdirectories, breadth first. Each is visited once, under its real path. For a link into
 * the git work tree, that path may begin with `../`.
 */
export function* walkDirectories(
  local: ConfinedLocalDirectory,
  options: DirectoryWalkOptions,
): Generator<{ readonly path: string; readonly entries: readonly ConfinedLocalDirectoryEntry[] }> {
  const { from = [''], recursive, onSkipped } = options
  const paths = new Set(from)
  const enqueue = (file: string, { kind, isLink }: ConfinedLocalDirectoryEntry): void => {
    if (kind === 'outside') {
      const reason = 'the symbolic link points outside the directory and its git work tree, so it is not followed'
      onSkipped({ file, reason, remedy: 'Warm its target separately, or skip it with --exclude.' })
    } else if (paths.size >= MAX_DIRECTORIES) {
      onSkipped({ file, reason: `there are more than ${MAX_DIRECTORIES} directories`, remedy: 'Warm it separately.' })
    } else if (!isLink) paths.add(file)
    else if (shouldFollowLinkTo(local.realPath(file))) paths.add(local.realPath(file))
  }
  // The loop also visits the paths that it adds.
  for (const path of paths) {
    const entries = listOrReportSkipped(local, path, options)
    if (entries === undefined) continue
    yield { path, entries }
    if (!recursive) return
    for (const entry of entries) {
      const file = posix.join(path, entry.name)
      if (isIncludedDirectory(file, entry, options)) enqueue(file, entry)
    }
  }
}

function listOrReportSkipped(
  local: ConfinedLocalDirectory,
  path: string,
  { onSkipped }: DirectoryWalkOptions,
): ConfinedLocalDirectoryEntry[] | undefined {
  try {
    return local.list(path)
  } catch (error) {
    const reason = `the directory cannot be read (${(error as NodeJS.ErrnoException).code})`
    onSkipped({ file: path, reason, remedy: 'Correct its permissions, or skip it with --exclude.' })
    return undefined
  }
}

function isIncludedDirectory(
  path: string,
  entry: ConfinedLocalDirectoryEntry,
  { exclude, isExcluded, entersStacks }: DirectoryWalkOptions,
): boolean {
  if (!entry.isDirectory || isToolDirectory(entry.name)) return false
  if (entry.name === TERRAGRUNT_STACK_DIRECTORY && !entersStacks) return false
  return !exclude.some((glob) => matches(path, glob)) && !isExcluded?.(path)
}

/** A target below the top is visited anyway, unless it is excluded. An ancestor of the top would lead back into it. */
function shouldFollowLinkTo(target: string): boolean {
  return /^(?:\.\.\/)+(?!\.\.(?:\/|$))/.test(target)
}

function matches(path: string, glob: string): boolean {
  const pattern = glob.replace(/^\.?\/|\/$/g, '')
  const isName = !glob.replace(/\/$/, '').includes('/')
  return isName
    ? posix.matchesGlob(posix.basename(path), pattern)
    : [path, `${path}/`].some((each) => posix.matchesGlob(each, pattern))
}
