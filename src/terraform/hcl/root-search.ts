import { posix } from 'node:path'
import { withEventLoopYields } from '../../base/concurrency/event-loop.ts'
import { DEFAULT_REGISTRIES } from '../protocol/default-registry.ts'
import {
  getTerraformFileKind,
  isInTerragruntStackDirectory,
  selectTerraformOrTofuFiles,
  type TerraformFileKind,
} from './file-names.ts'
import { createRequirementScan, InitRequirements } from './requirement-scan.ts'
import { scanRootRequirements } from './root-requirements.ts'
import { getSourceTreeParentPath, joinSourceTreePath, type SourceDirectory } from './source-tree.ts'
import { getTestDirectory } from './variable-arguments.ts'

/*
 * The rules by which the command finds the roots of a directory, and the mirror those of posted files.
 */

/** The kinds of files that make their directory a configuration. */
const ROOT_FILE_KINDS: readonly TerraformFileKind[] = ['module', 'lock', 'stack', 'terragruntUnit', 'terragruntStack']

/** A directory with configuration files: a root, unless it turns out to be a module of another. */
export interface RootCandidate {
  readonly path: string
  readonly kinds: ReadonlySet<TerraformFileKind | undefined>
  /** It has regular `.tf`, `.tofu` or lock files, and is not hidden. */
  readonly isPlain: boolean
  /** It has no configuration, but Terraform installs the modules of its tests. It may have no files of its own. */
  readonly hasOnlyTests?: boolean
}

export interface ScannedRootCandidate extends RootCandidate {
  /** For both clients together. */
  readonly requirements: Pick<InitRequirements, 'called' | 'roots' | 'lockTargets' | 'generated'>
}

interface ListedDirectory {
  readonly path: string
  readonly files: readonly { readonly name: string; readonly isLink?: boolean }[]
}

/** The directories with configuration files, and then the roots of the tests that have none at or above them. */
export async function findRootCandidates(
  directories: Iterable<ListedDirectory>,
  environment: ReadonlyMap<string, string> | undefined,
): Promise<RootCandidate[]> {
  const candidates: RootCandidate[] = []
  const withTests: string[] = []
  for await (const directory of withEventLoopYields(directories)) {
    const candidate = toRootCandidate(directory)
    const names = directory.files.map(({ name }) => name)
    if (candidate !== undefined) candidates.push(candidate)
    else if (selectTerraformOrTofuFiles(names, 'test', 'terraform').length > 0) withTests.push(directory.path)
  }
  const configured = new Set(candidates.map(({ path }) => path))
  const orphans = withTests.filter((path) => !listDirectoriesAbove(path).some((above) => configured.has(above)))
  const testDirectory = getTestDirectory(environment)
  const findRoot = (tests: string) =>
    listDirectoriesAbove(tests).find((above) => joinSourceTreePath(above, testDirectory) === tests) ?? tests
  for (const path of new Set(orphans.map(findRoot)))
    candidates.push({ path, kinds: new Set(), isPlain: false, hasOnlyTests: true })
  return candidates
}

function listDirectoriesAbove(path: string): string[] {
  const names = path === '' ? [] : path.split('/')
  return names.map((_, count) => names.slice(0, count).join('/'))
}

/** A unit from another repository may read any file with such a name in the directories above it. */
export function isNameSharedWithUnits(name: string): boolean {
  return /^[^.].*\.hcl$/.test(name) || name === 'terragrunt.hcl.json'
}

/** The command sends the shared files of these directories, and of those above the top directory. */
export function listDirectoriesAboveUnits(generated: Iterable<string>): Set<string> {
  const paths = new Set(generated)
  // The directory of a nested stack is generated too.
  const outermost = [...paths].map(listDirectoriesAbove).filter((above) => !above.some((path) => paths.has(path)))
  return new Set(outermost.flat())
}

/** Undefined if the files of the directory make no configuration. */
function toRootCandidate({ path, files }: ListedDirectory): RootCandidate | undefined {
  const kinds = new Set(files.map(({ name }) => getTerraformFileKind(name)))
  if (!ROOT_FILE_KINDS.some((kind) => kinds.has(kind))) return undefined
  const hasPlainFile = files.some(
    ({ name, isLink }) => !isLink && /^(?:module|lock)$/.test(getTerraformFileKind(name) ?? ''),
  )
  return { path, kinds, isPlain: hasPlainFile && !/(?:^|\/)\./.test(path) }
}

/**
 * Reads a directory as a root, to learn which others it calls.
 * @throws the signal's abort reason
 */
export async function scanRootCandidate(
  directory: SourceDirectory,
  signal?: AbortSignal,
): Promise<ScannedRootCandidate['requirements']> {
  const requirements = new InitRequirements()
  for (const client of ['terraform', 'tofu'] as const) {
    const scan = createRequirementScan({ client, defaultOrigin: DEFAULT_REGISTRIES[client], signal })
    await scanRootRequirements(directory, { ...scan, requirements })
  }
  // The module calls would keep the scopes of every candidate in memory.
  const { called, roots, lockTargets, generated } = requirements
  return { called, roots, lockTargets, generated }
}

/** A directory that another one calls is a module, unless there is evidence that `init` runs in it. */
export function chooseRoots<Candidate extends ScannedRootCandidate>(candidates: readonly Candidate[]): Candidate[] {
  const calledBy = (callers: readonly Candidate[]) =>
    new Set(callers.flatMap(({ path, requirements }) => [...requirements.called].filter((called) => called !== path)))
  const called = calledBy(candidates)
  const roots = candidates.filter(
    ({ path, kinds, requirements }) =>
      !called.has(path) || kinds.has('lock') || requirements.roots.has(path) || (path === '' && kinds.has('module')),
  )
  // A directory that no root reaches is a root itself, such as directories that only call each other.
  const reached = calledBy(roots)
  return [...new Set([...roots, ...candidates.filter(({ path }) => !reached.has(path))])]
}

/**
 * The best-effort roots. Only plain configuration is required: that of the top directory if it has any, otherwise the
 * roots below it. Without any plain configuration, every root is required.
 */
export function listOptionalRoots(all: readonly RootCandidate[], roots: readonly ScannedRootCandidate[]): string[] {
  const plain = new Set(all.filter(({ isPlain }) => isPlain).map(({ path }) => path))
  if (plain.size === 0) return []
  const called = new Set(roots.flatMap(({ requirements }) => [...requirements.called]))
  const isRequired = ({ path, kinds, isPlain, requirements }: ScannedRootCandidate) => {
    if (plain.has('')) return path === ''
    return isPlain ? !called.has(path) || kinds.has('lock') : [...requirements.called].some((each) => plain.has(each))
  }
  return roots.filter((root) => !isRequired(root)).map(({ path }) => path)
}

/**
 * The directories of the lock files that Terragrunt stacks keep for their units. `scanLockFilesAtOtherPaths` looks for
 * them only among the roots, and would otherwise miss the versions locked by a unit whose path is unknown.
 */
export function listStackLockDirectories(files: readonly string[]): string[] {
  return files
    .filter((path) => isInTerragruntStackDirectory(path) && getTerraformFileKind(posix.basename(path)) === 'lock')
    .map(getSourceTreeParentPath)
}
