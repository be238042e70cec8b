import { isUtf8 } from 'node:buffer'
import { posix } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { DEFAULT_REGISTRIES } from '../protocol/default-registry.ts'
import { getTerraformFileKind } from './file-names.ts'
import {
  checkFilePathsInModuleCode,
  expressionToPathPattern,
  type FileReferenceCandidate,
  isOutsideModulePackage,
  listLocalAndVarPathPatterns,
  PATH_MODULE_MARKER,
} from './file-references.ts'
import { type HclBody, type HclExpression, isExpressionKind } from './hcl-body.ts'
import { HclFileError, MAX_HCL_FILE_LENGTH } from './hcl-file-error.ts'
import { scanModuleRequirements, scanSymbolLibrary } from './module-requirements.ts'
import { createRequirementScan, type RequirementScanProblem, scanWithinBudget } from './requirement-scan.ts'
import { chargeScan, pauseScan, SCAN_STEPS, ScanBudget, ScanBudgetExceededError } from './scan-budget.ts'
import { createInMemorySourceFileSystem, getSourceTreeParentPath, SourceTree } from './source-tree.ts'
import { KNOWN_BLOCK_TYPES } from './unknown-blocks.ts'

/** The files of a module package, by path. */
export type ModulePackageFiles = ReadonlyMap<string, { readonly size: number; read(): AsyncIterable<Uint8Array> }>

/** Complete sentences, each with its remedy. */
export interface ModuleCodeValidationFindings {
  /** Reasons not to publish. */
  readonly errors: readonly string[]
  readonly warnings: readonly string[]
}

export interface ModuleCodeValidationOptions {
  /** Files that the author has, but the package lacks. */
  readonly leftOut?: readonly string[]
  readonly signal?: AbortSignal | undefined
}

export interface ModuleCodeValidationResult extends ModuleCodeValidationFindings {
  /**
   * True for a directory that callers may use as a module. With `isIntended`, the directory counts as part of the
   * package even if it is missing.
   */
  isCallable(directory: string, isIntended: boolean): boolean
  /** True for a `.sym.hcl` file in a directory that is used as a symbol library, even if that file is missing. */
  isLibraryFile(path: string): boolean
  /** The strings in the callable directories. */
  listTexts(): Promise<FileReferenceCandidate[]>
}

const MAX_TOTAL_BYTES = 32_000_000
const MAX_FINDINGS = 20
const TOO_LARGE_TO_CHECK =
  'The blocks and file paths were not checked, because the module has too many. Run terraform validate on it.'
/** Callers do not use these directories, and test fixtures are often broken on purpose. */
const SAMPLES = /(?:^|\/)(?:examples?|tests?|testdata|fixtures?|templates?|\.[^/]+)(?:\/|$)/i
const NOT_UTF8 = '\ufffd'
const ABSOLUTE_SOURCE = /^(?:\/|[a-z]:[/\\]|file:)/i
/** The functions and arguments that read a file, or run a program that can. */
const READS_FILE =
  /^(?:(?:core::)?(?:template)?file\w*|\w+_(?:file|dir|path|package)|source|command|program|scripts?|chart|context)$/

/** True for a file that clients read as part of a module. */
export function isTfOrTofuFile(path: string): boolean {
  return getTerraformFileKind(posix.basename(path)) === 'module'
}

function isSymbolsFile(path: string): boolean {
  return getTerraformFileKind(posix.basename(path)) === 'symbols'
}

/**
 * Finds problems that would break a package once it is installed. Checks the root and `modules/*`, or every module if
 * there is no root, and all that those call. A package without such modules is checked as a symbol library.
 * @throws any error from reading a file, or the signal's abort reason
 */
export async function validateModuleCode(
  files: ModulePackageFiles,
  options: ModuleCodeValidationOptions,
): Promise<ModuleCodeValidationResult> {
  const { signal } = options
  const texts = await readTexts(files)
  const moduleFiles = [...texts.keys()].filter(isTfOrTofuFile)
  const isLibrary = listEntryDirectories(moduleFiles).length === 0
  const ownFiles = isLibrary ? [...texts.keys()].filter(isSymbolsFile) : moduleFiles
  const directories = ownFiles.map(getSourceTreeParentPath)
  const hasRoot = directories.includes('')
  const entryModules = listEntryDirectories(ownFiles)
  const scanEntry = isLibrary ? scanSymbolLibrary : scanModuleRequirements
  const tree = new SourceTree(createInMemorySourceFileSystem(texts))
  const used = new Set(entryModules)
  const libraries = new Set(isLibrary ? entryModules : [])
  const errors = new Set<string>()
  const warnings = new Set<string>()
  for (const client of ['terraform', 'tofu'] as const) {
    const scan = createRequirementScan({ client, defaultOrigin: DEFAULT_REGISTRIES[client], signal })
    await scanWithinBudget({ tree, path: '' }, scan, async () => {
      for (const path of entryModules) await scanEntry({ tree, path }, scan)
    })
    const { problems, calls, called } = scan.requirements
    for (const path of called) used.add(path)
    for (const path of scan.requirements.libraries) libraries.add(path)
    for (const problem of problems) (mayWork(problem) ? warnings : errors).add(describe(problem))
    for (const { file, line, source } of calls.filter((call) => ABSOLUTE_SOURCE.test(call.source))) {
      errors.add(`${file}:${line} calls ${source}, which clients do not have. Use a relative path inside the module.`)
    }
  }
  const usedFiles = ownFiles.filter((path) => used.has(getSourceTreeParentPath(path)))
  const contents = await checkContentsWithinBudget(tree, usedFiles.filter(isTfOrTofuFile), { ...options, files })
  const isCallable = (path: string, isIntended: boolean): boolean =>
    used.has(path) ||
    (!SAMPLES.test(path) && (isIntended || directories.includes(path) || /^$|^modules(?:\/|$)/.test(path)))
  for (const error of contents.errors) errors.add(error)
  for (const warning of contents.warnings) warnings.add(warning)
  const inner = entryModules.find(
    (top) => /^[^/]+$/.test(top) && entryModules.every((path) => `${path}/`.startsWith(`${top}/`)),
  )
  if (usedFiles.every((path) => texts.get(path)?.trim() === '')) {
    errors.add('The module is empty: it has no configuration outside of examples and tests. Check the directory.')
  } else if (inner !== undefined) {
    errors.add(`There is no .tf file at the top, because the module is in ${inner}/. Publish that directory instead.`)
  } else if (!hasRoot) {
    warnings.add(`There is no .tf file at the top, so callers must add a directory such as //${entryModules[0]}.`)
  }
  const listTexts = async () => {
    const callable = moduleFiles.filter((path) => isCallable(getSourceTreeParentPath(path), true))
    return [...contents.texts, ...(await Array.fromAsync(findStrings(tree, callable, { isCertain: false, signal })))]
  }
  const isLibraryFile = (path: string) => isSymbolsFile(path) && libraries.has(getSourceTreeParentPath(path))
  return {
    errors: limitFindings([...errors]),
    warnings: limitFindings([...warnings]),
    isCallable,
    isLibraryFile,
    listTexts,
  }
}

/** The root and `modules/*`, or every directory except samples if there is no root. */
function listEntryDirectories(files: readonly string[]): string[] {
  const directories = [...new Set(files.map(getSourceTreeParentPath))]
  const hasRoot = directories.includes('')
  return directories.filter((path) => /^(?:modules\/[^/]+)?$/.test(path) || !(hasRoot || SAMPLES.test(path)))
}

/** The text of a file that is too large is undefined. */
async function readTexts(files: ModulePackageFiles): Promise<Map<string, string | undefined>> {
  const texts = new Map<string, string | undefined>()
  let total = 0
  for (const [path, file] of files) {
    if (!isTfOrTofuFile(path) && !isSymbolsFile(path)) continue
    const fits = file.size <= MAX_HCL_FILE_LENGTH && total + file.size <= MAX_TOTAL_BYTES
    total += fits ? file.size : 0
    texts.set(path, fits ? decode(await buffer(file.read())) : undefined)
  }
  return texts
}

/** Clients accept bytes that are not UTF-8 only in comments. Afterward, `NOT_UTF8` stands only for such bytes. */
function decode(bytes: Buffer): string {
  const text = new TextDecoder().decode(bytes)
  return isUtf8(bytes) ? text.replaceAll(NOT_UTF8, '?') : text
}

function mayWork({ kind, needsTerraform = false }: RequirementScanProblem): boolean {
  return kind === 'unknown' || needsTerraform
}

function describe({
  file,
  line,
  kind,
  reason,
  directory = '',
  isLibrary,
  needsTerraform,
}: RequirementScanProblem): string {
  const location = `${file}:${line}`
  const sentence = reason.replace(/\.$/, '')
  if (needsTerraform) return `${location} needs Terraform 1.17 or newer. ${sentence}.`
  if (kind === 'unknown') return `${location} was not checked: ${sentence}.`
  if (kind !== 'missing') return `${location} is not valid: ${sentence}.`
  return isOutsideModulePackage(directory)
    ? `${location} calls ${directory}, which is outside the module. Publish it as its own module and call it by its address, or publish a directory that contains both.`
    : `${location} calls ${directory}, which has no ${isLibrary ? '.sym.hcl' : '.tf'} file in this release. Correct the source, or add the directory.`
}

type CheckedContents = ModuleCodeValidationFindings & { readonly texts: FileReferenceCandidate[] }
type ContentOptions = ModuleCodeValidationOptions & { readonly files: ModulePackageFiles }

async function checkContentsWithinBudget(
  tree: SourceTree,
  usedFiles: readonly string[],
  options: ContentOptions,
): Promise<CheckedContents> {
  try {
    return await new ScanBudget().run(() => checkContents(tree, usedFiles, options))
  } catch (error) {
    if (!(error instanceof ScanBudgetExceededError)) throw error
    return { errors: [], warnings: [TOO_LARGE_TO_CHECK], texts: [] }
  }
}

/** Checks what the requirement scan ignores: block types, the encoding, and paths like `"${path.module}/…"`. */
async function checkContents(
  tree: SourceTree,
  usedFiles: readonly string[],
  { files, signal, leftOut = [] }: ContentOptions,
): Promise<CheckedContents> {
  const errors: string[] = []
  const reject = (file: string, line: number, reason: string) => {
    chargeScan(SCAN_STEPS.location)
    errors.push(`${file}:${line} is not valid: ${reason}.`)
  }
  for (const file of usedFiles) {
    await pauseScan({ signal })
    const body = parseOrSkip(tree, file)
    for (const line of file.endsWith('.json') ? [] : findUnsupportedBlockLines(body)) {
      reject(file, line, 'it is not a block that a module can have')
    }
    for (const { node, line } of walkExpressions(body)) {
      if (typeof node === 'string' && node.includes(NOT_UTF8)) reject(file, line, 'save it as UTF-8')
    }
  }
  const texts = await Array.fromAsync(findStrings(tree, usedFiles, { isCertain: true, signal }))
  const found = await checkFilePathsInModuleCode(texts, [...files.keys(), ...leftOut])
  return { errors: [...errors, ...found.errors], warnings: found.warnings, texts }
}

/**
 * With `isCertain`, yields only strings that use `path.module`. Otherwise yields all strings, with the defaults of
 * variables filled in. Defaults are left out for a module that cannot read the files that they name.
 */
async function* findStrings(
  tree: SourceTree,
  files: readonly string[],
  { isCertain, signal }: ModuleCodeValidationOptions & { readonly isCertain: boolean },
): AsyncGenerator<FileReferenceCandidate> {
  const values = new Map<string, string>()
  const readers = isCertain ? undefined : findFileReaders(tree, files)
  const parse = (file: string): HclBody => {
    const body = parseOrSkip(tree, file)
    if (readers?.has(getSourceTreeParentPath(file)) !== false) return body
    return { ...body, blocks: body.blocks.filter(({ type }) => type !== 'variable') }
  }
  for (const file of files) {
    await pauseScan({ signal })
    for (const [name, value] of listLocalAndVarPathPatterns(parse(file))) {
      if (!isCertain || value.startsWith(PATH_MODULE_MARKER))
        values.set(`${getSourceTreeParentPath(file)}/${name}`, value)
    }
  }
  for (const file of files) {
    await pauseScan({ signal })
    for (const { node, line, isOutput, isText } of walkExpressions(parse(file))) {
      const text = isText
        ? expressionToPathPattern(node, (name) => values.get(`${getSourceTreeParentPath(file)}/${name}`))
        : '*'
      const mayBePath = isCertain ? text.includes(PATH_MODULE_MARKER) : text !== '*'
      if (!mayBePath) continue
      chargeScan(SCAN_STEPS.location + text.length * SCAN_STEPS.character)
      yield { file, line, text, isOutput, isCertain }
    }
  }
}

/** The modules that may read a file or use `path.module`. If there are any, so may each that calls a local module. */
function findFileReaders(tree: SourceTree, files: readonly string[]): Set<string> {
  const [readers, callers] = [new Set<string>(), new Set<string>()]
  for (const file of files) {
    const module = getSourceTreeParentPath(file)
    if (file.endsWith('.json')) readers.add(module)
    for (const { node, name, isText } of walkExpressions(parseOrSkip(tree, file))) {
      const text = expressionToPathPattern(node)
      const reads = (isText && READS_FILE.test(name)) || (isExpressionKind(node, 'call') && READS_FILE.test(node.name))
      if (reads || text.includes(PATH_MODULE_MARKER)) readers.add(module)
      else if (name === 'source' && text.startsWith('.')) callers.add(module)
    }
  }
  return readers.size > 0 ? new Set([...readers, ...callers]) : readers
}

/** A file that does not parse has been reported already. */
function parseOrSkip(tree: SourceTree, file: string): HclBody {
  try {
    return tree.parse(file, {})
  } catch (error) {
    if (!(error instanceof HclFileError)) throw error
    return { attributes: new Map(), blocks: [] }
  }
}

function findUnsupportedBlockLines({ attributes, blocks }: HclBody): number[] {
  return [...attributes.values(), ...blocks.filter(({ type }) => !KNOWN_BLOCK_TYPES.module.test(type))].map(
    ({ line }) => line,
  )
}

/** Yields every node of every expression. `isText` is false for descriptions and fragments of longer strings. */
function* walkExpressions(
  { attributes, blocks }: HclBody,
  owner = '',
): Generator<{ node: HclExpression; name: string; line: number; isOutput: boolean; isText: boolean }> {
  for (const [name, { value, line }] of attributes) {
    const isOutput = name === 'output_path' || (name === 'filename' && /^local_(?:sensitive_)?file$/.test(owner))
    const namesNoFile =
      name === 'description' || name === 'error_message' || (/^(?:module|symbols)$/.test(owner) && name === 'source')
    const nodes = [{ node: value, isFragment: false }]
    for (const { node, isFragment } of nodes) {
      yield { node, name, line, isOutput, isText: !namesNoFile && !isFragment }
      if (typeof node !== 'object' || node === null) continue
      const joins =
        isExpressionKind(node, 'template') || (isExpressionKind(node, 'call') && expressionToPathPattern(node) !== '*')
      const passesOn = isFragment && (!('kind' in node) || isExpressionKind(node, 'list'))
      for (const [key, inner] of Object.entries(node)) {
        const isSyntax =
          typeof inner === 'string' && (/^(?:kind|name|\w+Name)$/.test(key) || isExpressionKind(node, 'index'))
        nodes.push({ node: inner, isFragment: joins || passesOn || isSyntax })
      }
    }
  }
  for (const { type, labels, body } of blocks) yield* walkExpressions(body, type === 'resource' ? labels[0] : type)
}

function limitFindings(findings: readonly string[]): readonly string[] {
  const more = findings.length - MAX_FINDINGS
  return more > 0 ? [...findings.slice(0, MAX_FINDINGS), `There are ${more} more.`] : findings
}
