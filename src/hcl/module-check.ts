import { posix } from 'node:path'
import { text } from 'node:stream/consumers'
import { DEFAULT_REGISTRIES } from '../protocol/default-registry.ts'
import { FileFault, MAX_FILE_LENGTH } from './file-fault.ts'
import { kindOfFile } from './file-names.ts'
import { type Expression, type HclBody, isKind } from './hcl-body.ts'
import { readModule } from './module-needs.ts'
import { type Problem, pause, startReading } from './needs.ts'
import { filesInMemory, joinPath, parentOf, SourceTree } from './source-tree.ts'

/** The files of a module package, by path. */
export type PackageFiles = ReadonlyMap<string, { readonly size: number; read(): AsyncIterable<Uint8Array> }>

/** Complete sentences, each with its remedy. */
export interface Findings {
  /** Reasons not to publish. */
  readonly errors: readonly string[]
  readonly warnings: readonly string[]
}

/** Circumstances of a check. */
export interface CheckOptions {
  /** Files that the author has, but the package lacks. */
  readonly leftOut?: readonly string[]
  readonly signal?: AbortSignal | undefined
}

const MAX_TOTAL_BYTES = 32_000_000
const MAX_FINDINGS = 20
/** Callers do not use these directories, and test fixtures are often broken on purpose. */
const SAMPLES = /(?:^|\/)(?:examples?|tests?|testdata|fixtures?|templates?|\.[^/]+)(?:\/|$)/i
const ABSOLUTE_SOURCE = /^(?:\/|[a-z]:[/\\]|file:)/i

/** True for a file that clients read as part of a module. */
export function isModuleFile(path: string): boolean {
  return kindOfFile(posix.basename(path)) === 'module'
}

/**
 * Finds what keeps a package from working once it is installed. Checks the modules that callers use, and all that those
 * call: the root and `modules/*`, or every module of a package without a root.
 * @throws what reading a file throws; the reason of the signal
 */
export async function checkModule(files: PackageFiles, { leftOut = [], signal }: CheckOptions): Promise<Findings> {
  const texts = await readTexts(files)
  const directories = [...new Set([...texts.keys()].map(parentOf))]
  const hasRoot = directories.includes('')
  const offered = directories.filter((path) => /^(?:modules\/[^/]+)?$/.test(path) || !(hasRoot || SAMPLES.test(path)))
  const tree = new SourceTree(filesInMemory(texts))
  const used = new Set(offered)
  const errors = new Set<string>()
  const warnings = new Set<string>()
  for (const client of ['terraform', 'tofu'] as const) {
    const reading = startReading({ client, defaultOrigin: DEFAULT_REGISTRIES[client], signal })
    for (const path of offered) await readModule({ tree, path }, reading)
    const { problems, calls, called } = reading.needs
    for (const path of called) used.add(path)
    for (const problem of problems) (problem.kind === 'unknown' ? warnings : errors).add(describe(problem))
    for (const { file, line, source } of calls.filter((call) => ABSOLUTE_SOURCE.test(call.source))) {
      errors.add(`${file}:${line} calls ${source}, which clients do not have. Use a relative path inside the module.`)
    }
  }
  const usedFiles = [...texts.keys()].filter((path) => used.has(parentOf(path)))
  for (const error of await findMissingFiles(tree, usedFiles, { files, leftOut, signal })) errors.add(error)
  if (usedFiles.every((path) => texts.get(path)?.trim() === '')) {
    errors.add('The module is empty: it has no configuration outside of examples and tests. Check the directory.')
  } else if (!hasRoot) {
    warnings.add(`There is no .tf file at the top, so callers must add a directory such as //${offered[0]}.`)
  }
  return { errors: limited([...errors]), warnings: limited([...warnings]) }
}

/** The text of a file that is too large is undefined. */
async function readTexts(files: PackageFiles): Promise<Map<string, string | undefined>> {
  const texts = new Map<string, string | undefined>()
  let total = 0
  for (const [path, file] of files) {
    if (!isModuleFile(path)) continue
    const fits = file.size <= MAX_FILE_LENGTH && total + file.size <= MAX_TOTAL_BYTES
    total += fits ? file.size : 0
    texts.set(path, fits ? await text(file.read()) : undefined)
  }
  return texts
}

function describe({ file, line, kind, reason, directory = '' }: Problem): string {
  const place = `${file}:${line}`
  const sentence = reason.replace(/\.$/, '')
  if (kind === 'unknown') return `${place} was not checked: ${sentence}.`
  if (kind !== 'missing') return `${place} is not valid: ${sentence}.`
  return isOutside(directory)
    ? `${place} calls ${directory}, which is outside the module. Publish it as its own module and call it by its address, or publish a directory that contains both.`
    : `${place} calls ${directory}, which has no .tf file in this release. Correct the source, or add the directory.`
}

/** Checks the paths that are written as `"${path.module}/…"`, except those that the module creates itself. */
async function findMissingFiles(
  tree: SourceTree,
  usedFiles: readonly string[],
  { files, leftOut = [], signal }: CheckOptions & { readonly files: PackageFiles },
): Promise<string[]> {
  const readers = new Map<string, string>()
  const created = new Set<string>()
  for (const file of usedFiles) {
    await pause({ signal })
    for (const { suffix, line, isOutput } of pathsIn(parseOrSkip(tree, file))) {
      const path = joinPath(parentOf(file), `.${suffix}`)
      if (isOutput) created.add(path)
      else readers.set(path, `${file}:${line}`)
    }
  }
  const published = withDirectories(files.keys())
  const absent = withDirectories(leftOut)
  return [...readers].flatMap(([path, place]) => {
    if (created.has(path) || published.has(path)) return []
    if (isOutside(path)) return `${place} uses ${path}, which is outside the module. Move it into the module.`
    return absent.has(path) ? `${place} uses ${path}, which is left out. Add it with --include.` : []
  })
}

/** A file that does not parse has been reported already. */
function parseOrSkip(tree: SourceTree, file: string): HclBody {
  try {
    return tree.parse(file, {})
  } catch (error) {
    if (!(error instanceof FileFault)) throw error
    return { attributes: new Map(), blocks: [] }
  }
}

function* pathsIn(
  { attributes, blocks }: HclBody,
  resourceType = '',
): Generator<{ suffix: string; line: number; isOutput: boolean }> {
  for (const [name, { value, line }] of attributes) {
    const isOutput = name === 'output_path' || (name === 'filename' && /^local_(?:sensitive_)?file$/.test(resourceType))
    const nodes: unknown[] = [value]
    for (const node of nodes) {
      if (typeof node !== 'object' || node === null) continue
      const suffix = suffixOfModulePath(node as Expression)
      if (suffix !== undefined) yield { suffix, line, isOutput }
      else for (const inner of Object.values(node)) nodes.push(inner)
    }
  }
  for (const { type, labels, body } of blocks) yield* pathsIn(body, type === 'resource' ? labels[0] : '')
}

/** `/a` for `"${path.module}/a"`. */
function suffixOfModulePath(expression: Expression): string | undefined {
  if (!isKind(expression, 'template')) return undefined
  const [first = null, suffix, ...rest] = expression.parts.filter((part) => part !== '')
  const isModulePath = isKind(first, 'index') && first.key === 'module' && isKind(first.of, 'name')
  if (!isModulePath || first.of.name !== 'path' || rest.length > 0) return undefined
  return typeof suffix === 'string' && suffix.startsWith('/') ? suffix : undefined
}

function withDirectories(paths: Iterable<string>): Set<string> {
  const all = new Set(paths)
  // The loop also visits the paths that it adds.
  for (const path of all) if (path !== '') all.add(parentOf(path))
  return all
}

function isOutside(path: string): boolean {
  return `${path}/`.startsWith('../')
}

function limited(findings: readonly string[]): readonly string[] {
  const more = findings.length - MAX_FINDINGS
  return more > 0 ? [...findings.slice(0, MAX_FINDINGS), `There are ${more} more.`] : findings
}
