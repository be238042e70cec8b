import { isUtf8 } from 'node:buffer'
import { posix } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { DEFAULT_REGISTRIES } from '../protocol/default-registry.ts'
import { scanWithinBudget } from './budgeted-scan.ts'
import { getTerraformFileKind } from './file-names.ts'
import { type FileReferenceCandidate, isOutsideModulePackage } from './file-references.ts'
import { MAX_HCL_FILE_LENGTH } from './hcl-file-error.ts'
import { checkModuleContents, findModuleStrings, NOT_UTF8 } from './module-contents.ts'
import { scanModuleRequirements, scanSymbolLibrary } from './module-requirements.ts'
import { createRequirementScan, type RequirementScanProblem } from './requirement-scan.ts'
import { createInMemorySourceFileSystem, getSourceTreeParentPath, SourceTree } from './source-tree.ts'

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
/** Callers do not use these directories, and test fixtures are often broken on purpose. */
const SAMPLES = /(?:^|\/)(?:examples?|tests?|testdata|fixtures?|templates?|\.[^/]+)(?:\/|$)/i
const ABSOLUTE_SOURCE = /^(?:\/|[a-z]:[/\\]|file:)/i

/** True for a file that clients read as part of a module. */
export function isTfOrTofuFile(path: string): boolean {
  return getTerraformFileKind(posix.basename(path)) === 'module'
}

/** True for a file that makes its directory a module or a symbol library. */
export function isModuleOrSymbolsFile(path: string): boolean {
  return isTfOrTofuFile(path) || isSymbolsFile(path)
}

/** True for a directory of examples, tests or templates, or one below it. */
export function isSampleDirectory(path: string): boolean {
  return SAMPLES.test(path)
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
  const { signal, leftOut = [] } = options
  const texts = await readModuleTexts(files)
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
  const contents = await checkModuleContents(tree, usedFiles.filter(isTfOrTofuFile), {
    paths: [...files.keys(), ...leftOut],
    signal,
  })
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
    return [
      ...contents.texts,
      ...(await Array.fromAsync(findModuleStrings(tree, callable, { isCertain: false, signal }))),
    ]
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
  return directories.filter((path) => /^(?:modules\/[^/]+)?$/.test(path) || !(hasRoot || isSampleDirectory(path)))
}

/** The text of a file that is too large is undefined. */
export async function readModuleTexts(files: ModulePackageFiles): Promise<Map<string, string | undefined>> {
  const texts = new Map<string, string | undefined>()
  let total = 0
  for (const [path, file] of files) {
    if (!isModuleOrSymbolsFile(path)) continue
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

function limitFindings(findings: readonly string[]): readonly string[] {
  const more = findings.length - MAX_FINDINGS
  return more > 0 ? [...findings.slice(0, MAX_FINDINGS), `There are ${more} more.`] : findings
}
