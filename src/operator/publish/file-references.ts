import { posix } from 'node:path'
import { text } from 'node:stream/consumers'
import {
  createModuleFilePathMatcher,
  extractPathModuleReferences,
  type FileReferenceCandidate,
  PATH_MODULE_MARKER,
} from '../../terraform/hcl/file-references.ts'
import { MAX_HCL_FILE_LENGTH } from '../../terraform/hcl/hcl-file-error.ts'
import { isTfOrTofuFile, type ModulePackageFiles } from '../../terraform/hcl/module-check.ts'
import { getSourceTreeParentPath, joinSourceTreePath } from '../../terraform/hcl/source-tree.ts'
import { listPathPrefixes } from './module-selection.ts'
import { omitScriptOutputs } from './script-outputs.ts'

/** Why the module may use a file. */
export interface FileUsageInModuleCode {
  /** `FILE:LINE`, or only the file. */
  readonly location: string
  /** True for a path that begins with `path.module` and matches no published file. A bare name is not enough. */
  readonly isNeeded: boolean
}

interface ReleasePaths {
  readonly files: ModulePackageFiles
  /** The paths that the release lacks. A directory with unknown files ends in a slash. */
  readonly missing: readonly string[]
  /** The paths that belong in the release, so that even a path without a known part may refer to them. */
  readonly damaged: ReadonlySet<string>
}

interface Mention {
  readonly location: string
  /** The directory of the module that leads to the mention. */
  readonly module: string
  readonly isCertain?: boolean
  /** The text has only a name, without `path.module`. */
  readonly isName?: boolean
}

/** Tools leave these next to the source code. Only a reference to their exact path counts. */
const TOOL_OUTPUT = new RegExp(
  [
    /(?:^|\/)(?:__pycache__|\.\w+_cache|\.tox|\.hypothesis|\.nyc_output|htmlcov)\//,
    /(?:^|\/)(?:\.terraform\.lock\.hcl|\.DS_Store|\.coverage|coverage\.(?:xml|out)|lcov\.info|junit\.xml|[^/]*\.sarif)$/,
  ]
    .map(({ source }) => source)
    .join('|'),
)
const NOT_SEARCHED = /\.md$|(?:^|\/)(?:\.\w+ignore$|node_modules\/)/i
/** Code has these words for other reasons, and CI jobs leave files with these names. */
const COMMON_WORD = /^(?:tests?|examples?|modules|terraform|tofu|package-lock\.json|[^./]*\*[^./]*)$/
/** Local settings, and what tests and builds leave behind. A name alone does not count for them. */
const LOCAL =
  /(?:^|\/)(?:(?:\.?venv|node_modules|coverage|reports?|tmp|logs?)\/|kubeconfig[^/]*$|(?:tfplan|plan\.out)$)|\.(?:log|tfplan)$/
/** What a script creates, and the targets of a Makefile. */
const CREATES = /\b(?:mkdir|rm -\w*r)[^;&|\n]*|(?<!unzip.{0,20}) -o +\S+|^[\w./-]+(?=:.*\n\t)/gm
/** The instructions of a Dockerfile whose paths are in the image. */
const IN_IMAGE = /^(?!(?:COPY|ADD) (?!.*--from=))[A-Z]+ (?:.*\\\r?\n)*.*/gm
/** Targets and subcommands. Most of a Makefile is for developers, so `make` alone does not name it. */
const NOT_PATHS = /(?<=\bmake\b[^;&|\n]{0,200})(?<! -[Cf]) \w[\w-]*(?![^\s;])|\b(?:docker|podman)(?: buildx)? build\b/gm
const OWN_DIRECTORY =
  /dirname.*\$\{?0|(?:realpath|readlink).*\$\{?0|\$\{0%|BASH_SOURCE|__file__|__dirname|import\.meta|PSScriptRoot|%~dp0/
const BARE_PATH = new RegExp(`${PATH_MODULE_MARKER}(?!/[\\w.-]*[\\w*-])`)
const OPEN_PATH = new RegExp(`${PATH_MODULE_MARKER}(?!/[^*])`)

/**
 * Finds the files that a module may use: each file or directory whose path appears in its Terraform files, or in
 * another file that it may use. Comments, descriptions and files that the module creates do not count.
 */
export async function findFilesReferencedByModule(
  texts: readonly FileReferenceCandidate[],
  contents: ReleasePaths,
): Promise<Map<string, FileUsageInModuleCode>> {
  const scanner = new ReferenceScanner(texts, contents)
  const names = new Set([...contents.files.keys(), ...contents.damaged].flatMap((path) => path.split('/')))
  const inputsOf = (script: string) => omitScriptOutputs(script, names)
  for (const each of texts) scanner.scanTerraformText({ ...each, text: inputsOf(each.text) })
  // The loop also visits the files that it adds.
  for (const [path, { module, location }] of scanner.references) {
    // Paths in a file that is copied into an image refer to files of that image.
    if (location.includes('Dockerfile')) continue
    const content = await readSearchableText(path, contents.files)
    if (content !== undefined) scanner.scanReferencedFile(path, inputsOf(content), module)
  }
  return scanner.references
}

/** Returns undefined for a file that is not published, or is not searched for further references. */
async function readSearchableText(path: string, files: ModulePackageFiles): Promise<string | undefined> {
  const file = files.get(path)
  if (!file || file.size > MAX_HCL_FILE_LENGTH || isTfOrTofuFile(path) || NOT_SEARCHED.test(path)) return undefined
  const content = await text(file.read())
  return path.includes('Dockerfile') ? content.replaceAll(IN_IMAGE, (lines) => lines.replaceAll(/./g, '')) : content
}

/** Collects the files that the scanned texts refer to. */
class ReferenceScanner {
  /** By the path of the referenced file. */
  readonly references = new Map<string, FileUsageInModuleCode & Mention>()
  readonly #files: ModulePackageFiles
  readonly #damaged: ReadonlySet<string>
  readonly #findPaths: (pattern: string) => string[]
  /** The patterns of the files that the module creates. */
  readonly #outputs: readonly string[]
  readonly #outputMatchers: readonly ((path: string) => boolean)[]
  /** The modules that pass their directory on, or append a variable without a default to it. */
  readonly #modulesExposingPath: ReadonlySet<string>

  constructor(texts: readonly FileReferenceCandidate[], { files, missing, damaged }: ReleasePaths) {
    this.#files = files
    this.#damaged = damaged
    this.#findPaths = createPathFinder([...files.keys(), ...missing])
    this.#outputs = texts
      .filter(({ isOutput, text }) => isOutput && !text.startsWith('*'))
      .map(({ file, text }) => joinSourceTreePath(getSourceTreeParentPath(file), text.replace(PATH_MODULE_MARKER, '.')))
      .filter(isSpecific)
    this.#outputMatchers = this.#outputs.map(createModuleFilePathMatcher)
    this.#modulesExposingPath = new Set(
      texts
        .filter(({ text, isCertain }) => !isCertain && OPEN_PATH.test(text))
        .map(({ file }) => getSourceTreeParentPath(file)),
    )
  }

  scanTerraformText({ file, line, text, isCertain }: FileReferenceCandidate): void {
    const module = getSourceTreeParentPath(file)
    const mention = { location: `${file}:${line}`, module }
    for (const pattern of extractPathModuleReferences(text, module))
      this.#addMatches(pattern, { ...mention, isCertain })
    this.#addNames(module, extractPathNames(text, this.#modulesExposingPath.has(module)), mention)
    if (BARE_PATH.test(text)) this.#addDamagedBelow(module, mention)
  }

  /** Scans a script or any other file that `module` may use. */
  scanReferencedFile(path: string, content: string, module: string): void {
    const wholeFile = { location: path, module }
    if (getSourceTreeParentPath(path) !== module) this.#addDamagedBelow(getSourceTreeParentPath(path), wholeFile)
    for (const glob of content.match(/\*\.\w+/g) ?? [])
      this.#addDamagedBelow(joinSourceTreePath(module, glob), wholeFile)
    if (content.includes('\0')) return

    const knowsDirectory = this.#modulesExposingPath.has(module) || OWN_DIRECTORY.test(content)
    const created = extractPathNames(content.match(CREATES)?.join(' ') ?? '', true)
    const isInput = (name: string) => !created.some((each) => `${name}/`.startsWith(`${each}/`))
    for (const [index, line] of content.split('\n').entries()) {
      const mention = { location: `${path}:${index + 1}`, module }
      const names = extractPathNames(line, knowsDirectory).filter(isInput)
      this.#addNames(getSourceTreeParentPath(path), names, mention)
      this.#addNames(module, knowsDirectory ? names : names.filter((name) => name.includes('/')), mention)
    }
  }

  #addNames(directory: string, names: readonly string[], mention: Mention): void {
    for (const name of names) this.#addMatches(joinSourceTreePath(directory, name), { ...mention, isName: true })
  }

  #addMatches(pattern: string, mention: Mention): void {
    if (this.#outputs.includes(pattern)) return
    const found = this.#findPaths(pattern)
    const isNeeded = mention.isCertain === true && !found.some((path) => this.#files.has(path))
    for (const path of found.filter((each) => this.#countsAsReference(each, pattern, mention))) {
      if (isNeeded || !this.references.has(path)) this.references.set(path, { ...mention, isNeeded })
    }
  }

  #countsAsReference(path: string, pattern: string, { isCertain, isName }: Mention): boolean {
    const isDamaged = this.#damaged.has(path)
    if (!isSpecific(pattern) && (!isDamaged || isCertain)) return false
    if (isName && LOCAL.test(path) && !isDamaged) return false
    return path === pattern || !(TOOL_OUTPUT.test(path) || this.#outputMatchers.some((matches) => matches(path)))
  }

  /** Tools such as Helm and Ansible read files that nothing names. */
  #addDamagedBelow(pattern: string, mention: Mention): void {
    for (const path of this.#damaged) {
      const isBelow = pattern === '' || path.startsWith(`${pattern}/`) || createModuleFilePathMatcher(pattern)(path)
      if (isBelow && !this.references.has(path)) this.references.set(path, { ...mention, isNeeded: false })
    }
  }
}

function isSpecific(pattern: string): boolean {
  return /[^*/]/.test(pattern)
}

/**
 * The relative paths in a text of any language, with `*` for variables. Words such as `logs` and `/tmp` are ambiguous,
 * so they count only if the text can know its own directory.
 */
function extractPathNames(source: string, knowsDirectory: boolean): string[] {
  const code = source
    .replaceAll(/(?:^|\s)(?:#|\/\/).*|\s\d?>>? *\S+|(?:\$\{?HOME\b|~\/)[^\s:]*/g, '')
    .replaceAll(/\$\{\w+:?[-=]([^{}]+)\}/g, '$1')
    .replaceAll(/\$\{[^{}]*\}|\$\w+|\$\([^()/]*\)/g, '*')
    .replaceAll('\\', '/')
    .replace(/^\s*(?:from|import) (\w+)/, './$1 ./$1.py')
    .replaceAll(/\brequire\(["'](\.[^"']+)/g, '$1.js $1')
    .replaceAll(/\b(?:docker|podman)(?: buildx)? build\b(?![^;&]* (?:-f|--file|--target))/g, 'Dockerfile')
    .replaceAll(NOT_PATHS, ' ')
  const quoted = code.split(/["']/).filter((part) => /^[\w*./ -]+$/.test(part))
  return [...quoted, ...(code.match(/[\p{L}\p{N}_*./@+:-]+/gu) ?? [])]
    .flatMap((word) => word.split(':').filter((part) => part === word || part.includes('/')))
    .filter((word) => !COMMON_WORD.test(word) && (knowsDirectory || /^[^*/].*[./]|^\./.test(word)))
    .map((word) => word.replace(/^[*/]*\//, ''))
    .filter((name) => /^[./]*[^*./]/.test(name))
}

/** Finds the paths that a pattern matches, that are below a match, or whose unknown files may match. */
function createPathFinder(paths: readonly string[]): (pattern: string) => string[] {
  const pairs = paths.flatMap((path) => ['', ...listPathPrefixes(path)].map((above) => ({ above, path })))
  const below = Map.groupBy(pairs, ({ above }) => above.replace(/\/$/, ''))
  const unknown = paths.filter((path) => path.endsWith('/'))
  return (pattern) => {
    const literal = below.has(pattern) ? pattern : pattern.replace(/(?:^|\/)[^/]*[*?[{].*/s, '')
    const leadsInto = (path: string) =>
      posix.matchesGlob(path.slice(0, -1), pattern.split('/', path.split('/').length - 1).join('/'))
    return [
      ...(below.get(literal) ?? []).map(({ path }) => path).filter(createModuleFilePathMatcher(pattern)),
      ...unknown.filter((path) => (path.startsWith(literal) || literal.startsWith(path)) && leadsInto(path)),
    ]
  }
}
