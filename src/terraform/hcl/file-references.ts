import { posix } from 'node:path'
import { blocksOf, type Expression, type HclBody, isKind } from './hcl-body.ts'
import { joinPath, parentOf } from './source-tree.ts'

/** Files that the author has, but the package lacks. */
export interface Omissions {
  readonly leftOut?: readonly string[]
  /** Those of `leftOut` that no one chose to leave out: git ignores them, or does not track them. */
  readonly unversioned?: readonly string[]
}

/** The remedy for an unversioned file. */
export const DECIDE = 'Add it with git add or --include. If clients do not need it, pass --exclude.'

/** Stands for `path.module` in a pattern. */
const MODULE = '\0'
const PATH_IN_COMMAND = new RegExp(`${MODULE}(/[^\\s"';${MODULE}]*)`, 'g')
/** Each use of a local repeats its text, so a long one would multiply the work. */
const MAX_LOCAL_LENGTH = 100
/** Running tests leaves these next to the source code. */
const TOOL_CACHE = /(?:^|\/)(?:__pycache__|\.\w+_cache)\//

/** Collects the paths that begin with `path.module`. A variable part matches any name, and a directory all its files. */
export class FileReferences {
  /** The place that uses each pattern. */
  readonly #patterns = new Map<string, string>()
  /** The place that uses each path without variable parts. */
  readonly #paths = new Map<string, string>()
  readonly #created = new Set<string>()
  /** `fileset()` uses only some files of its directory. */
  readonly #filesetDirectories = new Set<Expression>()
  /** The locals that begin with `path.module`, by directory and name. */
  readonly #locals = new Map<string, Map<string, string>>()

  /** Add the locals of all files before any expression. */
  addLocals(file: string, body: HclBody): void {
    const locals = this.#locals.get(parentOf(file)) ?? new Map<string, string>()
    this.#locals.set(parentOf(file), locals)
    for (const [name, { value }] of blocksOf(body, 'locals').flatMap((block) => [...block.body.attributes])) {
      const pattern = toPattern(value, undefined)
      if (pattern.startsWith(MODULE) && pattern.length <= MAX_LOCAL_LENGTH) locals.set(name, pattern)
    }
  }

  /** Add an expression before its parts. `isOutput` is true in an argument that names a file to create. */
  add(node: Expression, { file, line, isOutput }: { file: string; line: number; isOutput: boolean }): void {
    const isFileset = isKind(node, 'call') && node.name === 'fileset'
    if (!isKind(node, 'call') && !isKind(node, 'template')) return
    if (isFileset) this.#filesetDirectories.add(node.args[0] ?? null)
    const locals = this.#locals.get(parentOf(file))
    const text = (isFileset ? node.args : [node]).map((each) => toPattern(each, locals)).join('/')
    const whole = text.startsWith(`${MODULE}/`) ? [text.slice(1)] : []
    for (const suffix of [...whole, ...Array.from(text.matchAll(PATH_IN_COMMAND), ([, path]) => path)]) {
      const path = joinPath(parentOf(file), `.${suffix}`)
      if (isOutput) this.#created.add(path)
      // A pattern that matches every file says nothing about any.
      if (/[^*/]/.test(path) && !this.#filesetDirectories.has(node)) this.#patterns.set(path, `${file}:${line}`)
      const isLiteral = suffix === whole[0] && !isFileset && !path.includes('*') && !path.includes(MODULE)
      if (isLiteral) this.#paths.set(path, `${file}:${line}`)
    }
  }

  /** Compares the references with the files of the package. Returns sentences with their remedy. */
  check(files: readonly string[], { leftOut = [], unversioned = [] }: Omissions) {
    const errors: string[] = []
    const warnings: string[] = []
    const outputs = [...this.#created].filter((pattern) => /[^*/]/.test(pattern)).map(matcher)
    const created = withDirectories(this.#created)
    for (const [pattern, place] of this.#patterns) {
      if (this.#created.has(pattern)) continue
      if (isOutside(pattern) && !created.has(pattern) && !outputs.some((creates) => creates(pattern))) {
        errors.push(`${place} uses ${pattern}, which is outside the module. Move it into the module.`)
      }
      const matches = matcher(pattern)
      const isUsed = (path: string): boolean =>
        path === pattern || (matches(path) && !TOOL_CACHE.test(path) && !outputs.some((creates) => creates(path)))
      const [forgotten, ...more] = unversioned.filter(isUsed)
      const omitted = leftOut.find(isUsed)
      if (forgotten !== undefined) {
        const others = more.length > 0 ? `, like ${more.length} more in ${pattern}` : ''
        errors.push(`${place} uses ${forgotten}, which is left out${others}. ${DECIDE}`)
      } else if (omitted !== undefined && !files.some(matches)) {
        errors.push(`${place} uses ${omitted}, which is left out. Add it with --include.`)
      }
    }
    const existing = withDirectories([...files, ...leftOut])
    for (const [path, place] of this.#paths) {
      if (this.#created.has(path) || existing.has(path) || isOutside(path)) continue
      warnings.push(`${place} uses ${path}, which does not exist. Unless the module creates it, build it first.`)
    }
    return { errors, warnings }
  }
}

/** True for a normalized path that leaves the package. */
export function isOutside(path: string): boolean {
  return `${path}/`.startsWith('../')
}

function toPattern(node: Expression, locals: ReadonlyMap<string, string> | undefined): string {
  const inner = (part: Expression = null): string => toPattern(part, locals)
  if (typeof node === 'string') return node
  if (isKind(node, 'template')) return node.parts.map(inner).join('')
  if (isKind(node, 'index') && isKind(node.of, 'name')) {
    if (node.of.name === 'path' && node.key === 'module') return MODULE
    if (node.of.name === 'local' && typeof node.key === 'string') return locals?.get(node.key) ?? '*'
  }
  if (!isKind(node, 'call')) return '*'
  const [first, ...rest] = node.args
  const [list = null] = rest
  if (node.name === 'abspath') return inner(first)
  if (node.name === 'format') {
    return inner(first).replaceAll(/%[^%a-z]*[%a-z]/gi, (verb) => (verb === '%%' ? '%' : inner(rest.shift())))
  }
  const isPath = node.name === 'join' && (first === '/' || first === '') && isKind(list, 'list')
  return isPath ? list.items.map(({ value }) => inner(value)).join(first) : '*'
}

function matcher(pattern: string): (path: string) => boolean {
  // Matching a glob is slow, and node_modules has many files.
  const literals = pattern.replace(/[[{\\].*/s, '').split(/[*?/]/)
  const isMatch = (path: string) => path === pattern || (/[*?[{]/.test(pattern) && posix.matchesGlob(path, pattern))
  return (path) => literals.every((text) => path.includes(text)) && [...withDirectories([path])].some(isMatch)
}

function withDirectories(paths: Iterable<string>): Set<string> {
  const all = new Set(paths)
  // The loop also visits the paths that it adds.
  for (const path of all) if (path !== '' && posix.basename(path) !== '..') all.add(parentOf(path))
  return all
}
