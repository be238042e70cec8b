import { posix } from 'node:path'
import { isInTerragruntStackDirectory, isToolDirectory } from '../../../terraform/hcl/file-names.ts'
import {
  chooseRoots,
  findRootCandidates,
  listOptionalRoots,
  listStackLockDirectories,
  type RootCandidate,
  type ScannedRootCandidate,
  scanRootCandidate,
} from '../../../terraform/hcl/root-search.ts'
import { getSourceTreeParentPath, type SourceTree } from '../../../terraform/hcl/source-tree.ts'

/** Such a file is sent in case a unit includes it. */
const PARENT_HCL_FILE = /^(?:\.\.\/)+[^/]+\.hcl$/

export interface PostedRoots {
  /** Sorted, so that a stack comes before the directories that it generates. */
  readonly roots: readonly string[]
  /** The best-effort ones among `roots`. */
  readonly optional: readonly string[]
  /** As from `listStackLockDirectories`. */
  readonly stackLocks: readonly string[]
  /** False if none of the files makes a directory a root. */
  readonly hasConfiguration: boolean
}

/**
 * Finds the roots among the files at `paths`, as the command does in a directory. If there are none, the top
 * directory stands in.
 * @throws the signal's abort reason
 */
export async function findPostedRoots(
  tree: SourceTree,
  paths: readonly string[],
  signal: AbortSignal,
): Promise<PostedRoots> {
  const searched = paths.filter((path) => !isInToolDirectory(path) && !PARENT_HCL_FILE.test(path))
  const stackLocks = listStackLockDirectories(searched)
  const directories = listDirectories(searched.filter((path) => !isInTerragruntStackDirectory(path)))
  const candidates = await findRootCandidates(directories, tree.files.environment)
  return { ...(await selectRoots(tree, candidates, signal)), stackLocks, hasConfiguration: candidates.length > 0 }
}

async function selectRoots(tree: SourceTree, candidates: readonly RootCandidate[], signal: AbortSignal) {
  if (candidates.length <= 1) return { roots: [candidates[0]?.path ?? ''], optional: [] }
  const scanned: ScannedRootCandidate[] = []
  for (const candidate of candidates) {
    signal.throwIfAborted()
    scanned.push({ ...candidate, requirements: await scanRootCandidate({ tree, path: candidate.path }, signal) })
  }
  // The command has no roots outside its directory. Here, one that nothing calls would otherwise be skipped silently.
  const called = new Set(scanned.flatMap(({ requirements }) => [...requirements.called]))
  const isCalledOutside = (path: string) => `${path}/`.startsWith('../') && called.has(path)
  const roots = chooseRoots(scanned).filter(({ path }) => !isCalledOutside(path))
  const paths = roots.map(({ path }) => path).sort()
  return { roots: paths.length === 0 ? [''] : paths, optional: listOptionalRoots(scanned, roots) }
}

function listDirectories(paths: readonly string[]) {
  return Array.from(Map.groupBy(paths, getSourceTreeParentPath), ([path, files]) => ({
    path,
    files: files.map((file) => ({ name: posix.basename(file) })),
  }))
}

function isInToolDirectory(path: string): boolean {
  return getSourceTreeParentPath(path).split('/').some(isToolDirectory)
}
