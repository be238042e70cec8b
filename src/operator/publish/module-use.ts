import { posix } from 'node:path'
import { text } from 'node:stream/consumers'
import { MAX_FILE_LENGTH } from '../../terraform/hcl/file-fault.ts'
import { MODULE, type ModuleText, matcher, pathsIn } from '../../terraform/hcl/file-references.ts'
import { isModuleFile, type PackageFiles } from '../../terraform/hcl/module-check.ts'
import { joinPath, parentOf } from '../../terraform/hcl/source-tree.ts'
import { withDirectories } from './module-selection.ts'

/** Why the module may use a file. */
export interface Use {
  /** `FILE:LINE`, or only the file. */
  readonly place: string
  /** True for a path that begins with `path.module` and matches no published file. A bare name is not enough. */
  readonly isNeeded: boolean
}

interface Mention {
  readonly place: string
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
const BARE_PATH = new RegExp(`${MODULE}(?!/[\\w.-]*[\\w*-])`)
const OPEN_PATH = new RegExp(`${MODULE}(?!/[^*])`)

/**
 * Finds the files that a module may use: each file or directory whose path appears in its Terraform files, or in
 * another file that it may use. Comments, descriptions and files that the module creates do not count.
 * @param missing the paths that the release lacks. A directory with unknown files ends in a slash
 * @param damaged the paths that belong in the release, so that even a path without a known part may refer to them
 */
export async function findUses(
  texts: readonly ModuleText[],
  { files, missing, damaged }: { files: PackageFiles; missing: readonly string[]; damaged: ReadonlySet<string> },
): Promise<Map<string, Use>> {
  const find = createPathFinder([...files.keys(), ...missing])
  const outputs = texts.filter(({ isOutput, text }) => isOutput && !text.startsWith('*'))
  const created = outputs
    .map(({ file, text }) => joinPath(parentOf(file), text.replace(MODULE, '.')))
    .filter(isSpecific)
  const creators = created.map(matcher)
  // These pass their directory on, or append a variable without a default to it.
  const open = new Set(
    texts.filter(({ text, isCertain }) => !isCertain && OPEN_PATH.test(text)).map(({ file }) => parentOf(file)),
  )
  const uses = new Map<string, Use & Mention>()
  const reach = (pattern: string, mention: Mention): void => {
    const found = created.includes(pattern) ? [] : find(pattern)
    const isNeeded = mention.isCertain === true && !found.some((path) => files.has(path))
    for (const path of found.filter((each) => isSpecific(pattern) || (damaged.has(each) && !mention.isCertain))) {
      const isLeftover = path !== pattern && (TOOL_OUTPUT.test(path) || creators.some((creates) => creates(path)))
      const isLocal = mention.isName && LOCAL.test(path) && !damaged.has(path)
      if (!isLeftover && !isLocal && (isNeeded || !uses.has(path))) uses.set(path, { ...mention, isNeeded })
    }
  }
  const reachNames = (directory: string, names: readonly string[], mention: Mention): void => {
    for (const name of names) reach(joinPath(directory, name), { ...mention, isName: true })
  }
  // Tools such as Helm and Ansible read files that nothing names.
  const reachDamaged = (pattern: string, mention: Mention): void => {
    for (const path of damaged) {
      const isBelow = pattern === '' || path.startsWith(`${pattern}/`) || matcher(pattern)(path)
      if (isBelow && !uses.has(path)) uses.set(path, { ...mention, isNeeded: false })
    }
  }
  for (const { file, line, text, isCertain } of texts) {
    const module = parentOf(file)
    const mention = { place: `${file}:${line}`, module }
    for (const pattern of pathsIn(text, module)) reach(pattern, { ...mention, isCertain })
    reachNames(module, extractPathNames(text, open.has(module)), mention)
    if (BARE_PATH.test(text)) reachDamaged(module, mention)
  }
  // The loop also visits the files that it adds.
  for (const [path, { module, place }] of uses) {
    // What is copied into an image names files of that image.
    if (place.includes('Dockerfile')) continue
    const file = files.get(path)
    if (!file || file.size > MAX_FILE_LENGTH || isModuleFile(path) || NOT_SEARCHED.test(path)) continue
    const whole = await text(file.read())
    const content = path.includes('Dockerfile')
      ? whole.replaceAll(IN_IMAGE, (lines) => lines.replaceAll(/./g, ''))
      : whole
    const knowsDirectory = open.has(module) || OWN_DIRECTORY.test(content)
    const made = extractPathNames(content.match(CREATES)?.join(' ') ?? '', true)
    if (parentOf(path) !== module) reachDamaged(parentOf(path), { place: path, module })
    for (const glob of content.match(/\*\.\w+/g) ?? []) reachDamaged(joinPath(module, glob), { place: path, module })
    for (const [index, line] of content.includes('\0') ? [] : content.split('\n').entries()) {
      const mention = { place: `${path}:${index + 1}`, module }
      const names = extractPathNames(line, knowsDirectory).filter(
        (name) => !made.some((each) => `${name}/`.startsWith(`${each}/`)),
      )
      reachNames(parentOf(path), names, mention)
      reachNames(module, knowsDirectory ? names : names.filter((name) => name.includes('/')), mention)
    }
  }
  return uses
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
  const pairs = paths.flatMap((path) => ['', ...withDirectories(path)].map((above) => ({ above, path })))
  const below = Map.groupBy(pairs, ({ above }) => above.replace(/\/$/, ''))
  const unknown = paths.filter((path) => path.endsWith('/'))
  return (pattern) => {
    const literal = below.has(pattern) ? pattern : pattern.replace(/(?:^|\/)[^/]*[*?[{].*/s, '')
    const leadsInto = (path: string) =>
      posix.matchesGlob(path.slice(0, -1), pattern.split('/', path.split('/').length - 1).join('/'))
    return [
      ...(below.get(literal) ?? []).map(({ path }) => path).filter(matcher(pattern)),
      ...unknown.filter((path) => (path.startsWith(literal) || literal.startsWith(path)) && leadsInto(path)),
    ]
  }
}
