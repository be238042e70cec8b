import { posix } from 'node:path'
import { getOrCompute } from '../../base/get-or-compute.ts'
import { getTerraformFileKind } from './file-names.ts'
import { type LfsPointer, removeHclProse } from './lfs-pointers.ts'
import { chargeScan, pauseScan, SCAN_STEPS } from './scan-budget.ts'
import { joinSourceTreePath, type SourceTree } from './source-tree.ts'

const EXAMPLE_DIRECTORY = /(?<=^|\/)(?:examples|docs)\//
const LOCAL_SOURCE = /\bsource"?\s*[=:]\s*"(\.\.?\/[^"]*)"/g
/** A `fileset` of the module's directory whose pattern starts with a wildcard, and reaches into subdirectories. */
const DEEP_FILESET = /\bfileset\([^,()]{0,30}path\.module[}/"]*,\s*"((?:\*\*|[*{][^"/]{0,100}\/)[^"]{0,100})"/g
/** A path that climbs from the module's directory, or is joined to it elsewhere. */
const PARENT_PATH = /^(?:\$\{path\.module\}\/|%s\/)?(\.\.(?:\/.*)?)$/
/** Marks a path segment with an interpolation, a format verb or a glob. */
const COMPUTED = /[${}%*?[]/
const STEPS_PER_POINTER = 5

/**
 * The Git LFS pointers that a call of these directories may read. A pointer below `examples/` or `docs/` counts only
 * if a called directory's configuration names it or its directory, or if that example is itself called. A pointer
 * outside the called directories counts only if a path with `../` leads to it. A picture that no string names
 * counts only if a path leads to one of its directories, as for a static site.
 *
 * This rule decides which files an archive has, so a change to it changes the digests of frozen versions.
 */
export async function listNeededPointers(
  { tree, pointers = [] }: { readonly tree: SourceTree; readonly pointers?: readonly LfsPointer[] },
  directories: readonly string[],
): Promise<LfsPointer[]> {
  if (pointers.length === 0) return []
  const named = await readNamedPaths(tree, directories)
  const needed: LfsPointer[] = []
  for (const pointer of pointers) {
    chargeScan(STEPS_PER_POINTER)
    await pauseScan({})
    if (isNeeded(pointer, named)) needed.push(pointer)
  }
  return needed
}

interface NamedPaths {
  readonly called: ReadonlySet<string>
  readonly names: ReadonlySet<string>
  /** The names from words that are clearly paths. */
  readonly paths: ReadonlySet<string>
  /** By where the paths that start with `../` end, as far as they are literal. */
  readonly outside: ReadonlyMap<string, OutsidePaths>
}

interface OutsidePaths {
  /** True if one of them only climbs, as in `../..`. Other strings then name the rest. */
  isAncestor: boolean
  /** The extensions after a computed part, such as `.json` for `../files/*.json`. Empty stands for any. */
  readonly extensions: Set<string>
}

function isNeeded({ path, isDocumentation }: LfsPointer, { called, names, paths, outside }: NamedPaths): boolean {
  if (isDocumentation) return listPathAndParents(path).some((each) => paths.has(`/${each}`))
  const parents = ['', ...listPathAndParents(path).slice(0, -1)]
  const callers = parents.filter((each) => called.has(each))
  if (callers.length === 0)
    return outside.has(path) || parents.some((each) => leadsTo(each, outside.get(each), path, names))
  const isModuleFile = callers.some((each) => !EXAMPLE_DIRECTORY.test(path.slice(each.length)))
  return isModuleFile || listSpellings(path).some((spelling) => names.has(spelling))
}

function leadsTo(
  parent: string,
  paths: OutsidePaths | undefined,
  pointer: string,
  names: ReadonlySet<string>,
): boolean {
  if (paths === undefined) return false
  if (paths.isAncestor && names.has(posix.relative(`/${parent}`, `/${pointer}`))) return true
  return paths.extensions.has('') || paths.extensions.has(getExtension(pointer))
}

function getExtension(path: string): string {
  return /\.\w+$/.exec(path)?.[0] ?? ''
}

/** Follows local calls itself, because the walk does not list them for Terragrunt, or without `followModules`. */
async function readNamedPaths(tree: SourceTree, directories: readonly string[]): Promise<NamedPaths> {
  const called = new Set(directories)
  const names = new Set<string>()
  const paths = new Set<string>()
  const outside = new Map<string, OutsidePaths>()
  for (const directory of called) {
    const files = (await tree.files.list(directory)) ?? []
    for (const file of files.filter((each) => getTerraformFileKind(each) === 'module')) {
      const written = tree.files.read(joinSourceTreePath(directory, file)) ?? ''
      chargeScan(written.length * SCAN_STEPS.character)
      await pauseScan({})
      const text = removeHclProse(written)
      for (const [, source = ''] of text.matchAll(LOCAL_SOURCE)) {
        const target = joinSourceTreePath(directory, source)
        // Resources such as `aws_s3_object` have a `source` too.
        if ((await tree.files.list(target)) === undefined) names.add(`/${target}`)
        else called.add(target)
      }
      // In JSON, the quotes of an expression are escaped.
      const code = text.replaceAll(LOCAL_SOURCE, '').replaceAll('\\"', '"')
      for (const [, pattern = ''] of code.matchAll(DEEP_FILESET)) names.add(toGlobName(pattern))
      const words = listPathWords(code)
      const listNames = (all: readonly string[]) => all.flatMap((word) => toNames(word, directory))
      for (const name of listNames(words)) names.add(name)
      for (const name of listNames(words.filter((word) => word.includes('/')))) paths.add(name)
      for (const word of words) addOutsidePath(word, directory, outside)
    }
  }
  return { called, names, paths, outside }
}

/** Each string, and each word with a slash, as in a command or a heredoc. */
function listPathWords(text: string): string[] {
  const strings = text.split('"').filter((each) => !each.includes('\n'))
  const words = text.split(/[\s"'=;,()]/).filter((each) => each.includes('/'))
  return [...new Set([...strings, ...words])]
}

/** Stands for every file with the pattern's extension, or for all files. */
function toGlobName(pattern: string): string {
  return `**/*${getExtension(pattern)}`
}

/** What a word names, as in `listSpellings`. Only its first run of literal segments counts. */
function toNames(word: string, directory: string): string[] {
  if (word.startsWith('**/*.')) return [word]
  const segments = word.split('/')
  const start = segments.findIndex((each) => each !== '' && !COMPUTED.test(each))
  if (start < 0) return []
  const end = segments.findIndex((each, index) => index > start && COMPUTED.test(each))
  const literal = segments.slice(start, end < 0 ? undefined : end).join('/')
  const resolved = joinSourceTreePath(directory, literal)
  if (resolved === directory) return []
  const isInModule = segments[start - 1]?.endsWith('{path.module}')
  return isInModule ? [`/${resolved}`] : [`/${resolved}`, joinSourceTreePath('/', literal).slice(1)]
}

function addOutsidePath(word: string, directory: string, outside: Map<string, OutsidePaths>): void {
  const [, relative] = PARENT_PATH.exec(word) ?? []
  if (relative === undefined) return
  const segments = relative.split('/')
  const end = segments.findIndex((each) => COMPUTED.test(each))
  const path = joinSourceTreePath(directory, segments.slice(0, end < 0 ? undefined : end).join('/'))
  const paths = getOrCompute(outside, path, () => ({ isAncestor: false, extensions: new Set<string>() }))
  if (path === '' || `${directory}/`.startsWith(`${path}/`)) paths.isAncestor = true
  else paths.extensions.add(end < 0 ? '' : getExtension(relative))
}

/** The names of a file below `examples/` or `docs/`, and of its directories. A leading slash stands for the package. */
function listSpellings(path: string): string[] {
  return [
    ...listPathAndParents(path).map((each) => `/${each}`),
    ...listPathAndParents(path.slice(path.search(EXAMPLE_DIRECTORY))),
    posix.basename(path),
    `**/*${posix.extname(path)}`,
    '**/*',
  ]
}

function listPathAndParents(path: string): string[] {
  return path.split('/').map((_, index, all) => all.slice(0, index + 1).join('/'))
}
