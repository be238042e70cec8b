import { posix } from 'node:path'
import { compileFileGlob } from './file-glob.ts'
import { getBlocksOfType, type HclBody, type HclExpression, isExpressionKind } from './hcl-body.ts'
import { chargeScan, pauseScan, SCAN_STEPS } from './scan-budget.ts'
import { getSourceTreeParentPath, joinSourceTreePath } from './source-tree.ts'

/** A string in a Terraform file, with `PATH_MODULE_MARKER` for `path.module` and `*` for other variable parts. */
export interface FileReferenceCandidate {
  readonly file: string
  readonly line: number
  readonly text: string
  /** It names a file to create. */
  readonly isOutput: boolean
  /** False if it depends on the caller, who can change a default or leave a directory unused. */
  readonly isCertain: boolean
}

/** Stands for `path.module` in a pattern. */
export const PATH_MODULE_MARKER = '\0'
const PATH_IN_COMMAND = new RegExp(`${PATH_MODULE_MARKER}(/[^\\s"';${PATH_MODULE_MARKER}]*)`, 'g')
/** Each use of a local repeats its text, so a long one would multiply the work. */
const MAX_LOCAL_LENGTH = 100
/** A longer text cannot name a file, and listing its directories would take quadratic time. */
const MAX_PATH_LENGTH = 4_096

/** The path patterns that `local.NAME` and `var.NAME` stand for in the files of one directory. */
export function listLocalAndVarPathPatterns(body: HclBody): (readonly [string, string])[] {
  const locals = getBlocksOfType(body, 'locals').flatMap((block) => [...block.body.attributes])
  return [
    ...locals.map(([name, { value }]) => [`local.${name}`, expressionToPathPattern(value)] as const),
    ...getBlocksOfType(body, 'variable').map(
      (block) =>
        [
          `var.${block.labels[0]}`,
          expressionToPathPattern(block.body.attributes.get('default')?.value || null),
        ] as const,
    ),
  ].filter(([, pattern]) => pattern.length <= MAX_LOCAL_LENGTH)
}

/** The paths that begin with `path.module`: the whole text, and each word of a command. */
export function extractPathModuleReferences(text: string, directory: string): string[] {
  const whole = text.startsWith(`${PATH_MODULE_MARKER}/`) ? [text.slice(1)] : []
  const words = Array.from(text.matchAll(PATH_IN_COMMAND), ([, path]) => path)
  const paths = [...whole, ...words].map((suffix) => joinSourceTreePath(directory, `.${suffix}`))
  return paths.filter((path) => path.length <= MAX_PATH_LENGTH)
}

/** Finds paths that leave the package or do not exist. Returns sentences with their remedy. */
export async function checkFilePathsInModuleCode(
  candidates: readonly FileReferenceCandidate[],
  files: readonly string[],
) {
  const errors = new Map<string, string>()
  const warnings = new Map<string, string>()
  const outputs = candidates.flatMap(({ text, file, isOutput }) =>
    isOutput ? extractPathModuleReferences(text, getSourceTreeParentPath(file)) : [],
  )
  const creators = outputs.filter((pattern) => /[^*/]/.test(pattern)).map(createModuleFilePathMatcher)
  const existing = withDirectories([...files, ...outputs])
  for (const { text, file, line } of candidates) {
    for (const [index, path] of extractPathModuleReferences(text, getSourceTreeParentPath(file)).entries()) {
      await pauseScan({})
      if (existing.has(path)) continue
      const subject = `${file}:${line} uses ${path}, which`
      if (isOutsideModulePackage(path)) {
        chargeScan(creators.length)
        if (!creators.some((creates) => creates(path)))
          errors.set(path, `${subject} is outside the module. Move it into the module.`)
      } else if (index === 0 && text.lastIndexOf(PATH_MODULE_MARKER) === 0 && !/[*?[{]/.test(path)) {
        warnings.set(path, `${subject} does not exist. Unless the module creates it, build it first.`)
      }
    }
  }
  return { errors: [...errors.values()], warnings: [...warnings.values()] }
}

/** True for a normalized path that leaves the package. */
export function isOutsideModulePackage(path: string): boolean {
  return `${path}/`.startsWith('../')
}

/** The text of an expression, as in `FileReferenceCandidate`. */
export function expressionToPathPattern(node: HclExpression, lookUp?: (name: string) => string | undefined): string {
  const inner = (part: HclExpression = null): string => {
    const text = expressionToPathPattern(part, lookUp)
    // Each level of nesting repeats the work of those below it.
    chargeScan(1 + text.length * SCAN_STEPS.character)
    return text
  }
  if (typeof node === 'string') return node
  if (isExpressionKind(node, 'template')) return node.parts.map(inner).join('')
  if (isExpressionKind(node, 'index') && isExpressionKind(node.of, 'name')) {
    if (node.of.name === 'path' && node.key === 'module') return PATH_MODULE_MARKER
    if (typeof node.key === 'string') return lookUp?.(`${node.of.name}.${node.key}`) ?? '*'
  }
  if (!isExpressionKind(node, 'call')) return '*'
  const [first, ...rest] = node.args
  const [list = null] = rest
  const values = rest.values()
  if (node.name === 'abspath') return inner(first)
  if (node.name === 'fileset') return node.args.map(inner).join('/')
  if (node.name === 'format') {
    return inner(first).replaceAll(/%[^%a-z]*[%a-z]/gi, (verb) => (verb === '%%' ? '%' : inner(values.next().value)))
  }
  const isPath = node.name === 'join' && (first === '/' || first === '') && isExpressionKind(list, 'list')
  return isPath ? list.items.map(({ value }) => inner(value)).join(first) : '*'
}

/** A variable part matches any name, and a directory matches all its files. */
export function createModuleFilePathMatcher(pattern: string): (path: string) => boolean {
  // Listing the directories of a path is slow, and node_modules has many files.
  const literals = [...new Set(pattern.replace(/[[{\\].*/s, '').split(/[*?/]/))]
  const matchesPattern = compileFileGlob(pattern, { matchesHidden: false })
  const isMatch = (path: string) => path === pattern || matchesPattern(path)
  return (path) => literals.every((text) => path.includes(text)) && [...withDirectories([path])].some(isMatch)
}

function withDirectories(paths: Iterable<string>): Set<string> {
  const all = new Set(paths)
  // The loop also visits the paths that it adds.
  for (const path of all) if (path !== '' && posix.basename(path) !== '..') all.add(getSourceTreeParentPath(path))
  return all
}
