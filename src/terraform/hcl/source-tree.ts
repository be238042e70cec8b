import { posix } from 'node:path'
import { joinPosixPath } from '../../base/posix-path.ts'
import type { HclBody } from './hcl-body.ts'
import { HclFileError } from './hcl-file-error.ts'
import { parseHcl } from './hcl-syntax.ts'
import type { InitEnvironment } from './init-environment.ts'
import { type HclJsonBlockSchema, parseHclJson } from './json-syntax.ts'
import { type ParsedText, ParsedTextCache } from './parsed-text-cache.ts'
import { syntaxMemoryUsageListener } from './syntax-memory-usage.ts'
import { HclNotConstantError, type HclObjectValue } from './value.ts'

/**
 * The files of a checkout or module package, as a plain object. Paths are normalized and relative to the top directory,
 * whose path is empty. In a checkout they may begin with `../`.
 */
export interface SourceFileSystem {
  /** The names of the configuration files in a directory; undefined if there is no such directory. */
  list(directory: string): Promise<readonly string[] | undefined>
  /** Undefined if the file is missing or unreadable. A package can only read from directories that were listed. */
  read(path: string): string | undefined
  /**
   * The syntax of a file that has no text of its own, because it is generated.
   * @throws HclFileError
   */
  syntax?(path: string): HclBody | undefined
  /** The values of a variable file, for implementations that track which values are used. */
  variables?(path: string): HclObjectValue | undefined
  /** Whether a file or directory exists, if known. Absent for packages, which know only their configuration files. */
  exists?(path: string): boolean | undefined
  /** What the user can do about a file for which `exists` is undefined. */
  readonly unknownFileRemedy?: string | undefined
  /** True for a directory that is known not to be empty, even if it has no configuration files. */
  hasEntries?(directory: string): boolean
  /** The directory that a symbolic link leads to; else `directory` itself. */
  realPath?(directory: string): string
  /** The module source of a directory that belongs to a git submodule. */
  submoduleSource?(directory: string): string | undefined
  /** The name of a path in messages; by default the path. */
  describe?(path: string): string
  /** True if a failure to fetch what this file needs does not fail the job. */
  isOptional?(path: string): boolean
  /** The roots of a request, with those of the lock files of stacks. Set in the mirror. */
  readonly roots?: ReadonlySet<string>
  /** The environment variables of `init`. The scan never reads `process.env` itself: it may hold secrets. */
  readonly environment?: InitEnvironment | undefined
  /** The absolute paths of a checkout, for Terragrunt's path functions. */
  readonly location?: CheckoutLocation | undefined
}

/** Absolute paths with forward slashes. They are never used to open files. */
export interface CheckoutLocation {
  readonly directory: string
  /** The top of the git work tree, if there is one. */
  readonly workTree?: string | undefined
}

export interface SourceDirectory {
  readonly tree: SourceTree
  readonly path: string
}

/** About 80 MB. A megabyte of dense expressions has half a million nodes, and an ordinary file a few hundred. */
const MAX_RETAINED_NODES = 1_500_000

/** Source files, and what was parsed from them. */
export class SourceTree {
  readonly files: SourceFileSystem
  readonly parsedTexts: ParsedTextCache
  readonly #parsed = new Map<string, unknown>()
  #retainedNodes = 0

  /** A tree that shows the files of `base` in another way, such as the copy of a unit, shares its parsed texts. */
  constructor(files: SourceFileSystem, base?: SourceTree) {
    this.files = files
    this.parsedTexts = base?.parsedTexts ?? new ParsedTextCache()
  }

  /** Computes something from the files once. A key must always stand for the same type. */
  memoize<T>(key: string, compute: () => T): T {
    if (!this.#parsed.has(key)) this.#parsed.set(key, compute())
    return this.#parsed.get(key) as T
  }

  /**
   * Parses a file in the syntax that its name implies.
   * @throws HclFileError
   */
  parse(path: string, schema: HclJsonBlockSchema): HclBody {
    return this.files.syntax?.(path) ?? parseHclOrJson(path, this.#read(path), schema)
  }

  /**
   * Like `parse`, but keeps what `select` takes from the syntax. Files with the same text share the result, so it must
   * not depend on the path. A `kind` must always stand for the same `schema` and `select`.
   * @throws HclFileError, also if the result does not fit in memory with those of the other files
   */
  parseOnce<T extends object>(kind: string, path: string, schema: HclJsonBlockSchema, select: (body: HclBody) => T): T {
    return this.memoize(`${kind} ${path}`, () => {
      const generated = this.files.syntax?.(path)
      if (generated !== undefined) return this.#retain(select(generated)).value
      const text = this.#read(path)
      const kindAndSyntax = path.endsWith('.json') ? `${kind} in JSON` : kind
      const shared = this.parsedTexts.get<T>(kindAndSyntax, text)
      if (shared !== undefined) {
        // Otherwise, whether a file fits would depend on what other units have read.
        this.#countRetainedNodes(shared.nodes)
        return shared.value
      }
      const parsed = this.#retain(select(parseHclOrJson(path, text, schema)))
      this.parsedTexts.set(kindAndSyntax, text, parsed)
      return parsed.value
    })
  }

  #read(path: string): string {
    const text = this.files.read(path)
    if (text === undefined) throw new HclFileMissingOrTooLargeError('the file is missing, or larger than 1 MB')
    return text
  }

  #retain<T extends object>(value: T): ParsedText<T> {
    const nodes = countNodes(value)
    this.#countRetainedNodes(nodes)
    syntaxMemoryUsageListener.getStore()?.(nodes)
    return { value, nodes }
  }

  #countRetainedNodes(nodes: number): void {
    if (this.#retainedNodes + nodes > MAX_RETAINED_NODES)
      throw new HclFileMissingOrTooLargeError('too many expressions to keep in memory with those of the other files')
    this.#retainedNodes += nodes
  }

  /** @throws HclNotConstantError if that is unknown, so that no expression takes the file for missing */
  exists(path: string): boolean {
    const exists = this.files.exists?.(path)
    if (exists === undefined) throw this.createUnknownFileError()
    return exists
  }

  createUnknownFileError(): HclNotConstantError {
    return new HclNotConstantError('it needs a file that the mirror was not given', this.files.unknownFileRemedy)
  }

  describe(path: string): string {
    return this.files.describe?.(path) ?? path
  }

  absolute(path: string): string {
    return joinPosixPath(this.files.location?.directory ?? '/', path).replace(/(?<=.)\/$/, '')
  }

  /** The path in this tree of `path`, which is absolute or relative to `directory`. */
  resolve(directory: string, path: string): string {
    if (!posix.isAbsolute(path)) return joinSourceTreePath(directory, path)
    return posix.relative(this.absolute(''), joinPosixPath(path))
  }

  /** This tree, with the files of another directory copied to `at`. */
  mount(at: string, source: SourceDirectory): SourceTree {
    const route = (path: string): SourceDirectory =>
      `${path}/`.startsWith(`${at}/`)
        ? { tree: source.tree, path: joinSourceTreePath(source.path, `.${path.slice(at.length)}`) }
        : { tree: this, path }
    const routed =
      <T>(use: (tree: SourceTree, path: string) => T) =>
      (outer: string) => {
        const { tree, path } = route(outer)
        return use(tree, path)
      }
    const mounted: SourceFileSystem = {
      list: routed(({ files }, path) => files.list(path)),
      read: routed(({ files }, path) => files.read(path)),
      variables: routed(({ files }, path) => files.variables?.(path)),
      exists: routed(({ files }, path) => files.exists?.(path) ?? (files.read(path) !== undefined || undefined)),
      hasEntries: routed(({ files }, path) => files.hasEntries?.(path) ?? false),
      describe: routed((tree, path) => tree.describe(path)),
      isOptional: routed(({ files }, path) => files.isOptional?.(path) ?? false),
      environment: this.files.environment,
      location: this.files.location,
      unknownFileRemedy: this.files.unknownFileRemedy,
    }
    return new SourceTree(mounted, this)
  }
}

function countNodes(root: object): number {
  let count = 0
  const rest = [root]
  for (let node = rest.pop(); node !== undefined; node = rest.pop()) {
    count++
    for (const inner of node instanceof Map ? node.values() : Object.values(node)) {
      if (typeof inner === 'object' && inner !== null) rest.push(inner)
    }
  }
  return count
}

/** A file cannot be read here, which says nothing about its validity. */
export class HclFileMissingOrTooLargeError extends HclFileError {}

/**
 * Parses a text in the syntax that the name of its file implies.
 * @throws HclFileError
 */
export function parseHclOrJson(name: string, text: string, schema: HclJsonBlockSchema): HclBody {
  return name.endsWith('.json') ? parseHclJson(text, schema) : parseHcl(text)
}

/** Files that are in memory, by path. An undefined text stands for a file that is too large to read. */
export function createInMemorySourceFileSystem(texts: ReadonlyMap<string, string | undefined>): SourceFileSystem {
  const byDirectory = Map.groupBy(texts.keys(), getSourceTreeParentPath)
  return {
    list: async (directory) => byDirectory.get(directory)?.map((path) => posix.basename(path)),
    read: (path) => texts.get(path),
  }
}

export function joinSourceTreePath(directory: string, path: string): string {
  const joined = joinPosixPath(directory, path).replace(/\/$/, '')
  return joined === '.' ? '' : joined
}

export function getSourceTreeParentPath(path: string): string {
  return joinSourceTreePath(path, '..')
}

export function isBelowSourceTreePath(directory: string, file: string): boolean {
  return directory === '' ? !file.startsWith('../') : file.startsWith(`${directory}/`)
}
