import {
  checkFilePathsInModuleCode,
  expressionToPathPattern,
  type FileReferenceCandidate,
  listLocalAndVarPathPatterns,
  PATH_MODULE_MARKER,
} from './file-references.ts'
import { type HclBody, type HclExpression, isExpressionKind } from './hcl-body.ts'
import { HclFileError } from './hcl-file-error.ts'
import { chargeScan, pauseScan, SCAN_STEPS, ScanBudget, ScanBudgetExceededError } from './scan-budget.ts'
import { getSourceTreeParentPath, type SourceTree } from './source-tree.ts'
import { KNOWN_BLOCK_TYPES } from './unknown-blocks.ts'

/** Stands for bytes that are not UTF-8. */
export const NOT_UTF8 = '\ufffd'
const TOO_LARGE_TO_CHECK =
  'The blocks and file paths were not checked, because the module has too many. Run terraform validate on it.'
/** The functions and arguments that read a file, or run a program that can. */
const READS_FILE =
  /^(?:(?:core::)?(?:template)?file\w*|\w+_(?:file|dir|path|package)|source|command|program|scripts?|chart|context)$/

interface CheckedContents {
  readonly errors: readonly string[]
  readonly warnings: readonly string[]
  /** The strings that use `path.module`. */
  readonly texts: readonly FileReferenceCandidate[]
}

interface ContentOptions {
  /** Of all files that the author has. */
  readonly paths: readonly string[]
  readonly signal: AbortSignal | undefined
}

/** Checks what the requirement scan ignores: block types, the encoding, and paths like `"${path.module}/…"`. */
export async function checkModuleContents(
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

async function checkContents(
  tree: SourceTree,
  usedFiles: readonly string[],
  { paths, signal }: ContentOptions,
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
  const texts = await Array.fromAsync(findModuleStrings(tree, usedFiles, { isCertain: true, signal }))
  const found = await checkFilePathsInModuleCode(texts, paths)
  return { errors: [...errors, ...found.errors], warnings: found.warnings, texts }
}

/**
 * With `isCertain`, yields only strings that use `path.module`. Otherwise yields all strings, with the defaults of
 * variables filled in. Defaults are left out for a module that cannot read the files that they name.
 */
export async function* findModuleStrings(
  tree: SourceTree,
  files: readonly string[],
  { isCertain, signal }: { readonly isCertain: boolean; readonly signal: AbortSignal | undefined },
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
