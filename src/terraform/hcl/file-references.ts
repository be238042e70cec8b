import { posix } from 'node:path'
import { blocksOf, type Expression, type HclBody, isKind } from './hcl-body.ts'
import { joinPath, parentOf } from './source-tree.ts'

/** A string in a Terraform file, with `PATH_MODULE_MARKER` for `path.module` and `*` for other variable parts. */
export interface ModuleText {
  readonly file: string
  readonly line: number
  readonly text: string
  /** It names a file to create. */
  readonly isOutput: boolean
  /** False if it depends on the caller, who can change a default or leave a directory unused. */
  readonly isCertain: boolean
}

/** Stands for `path.module` in a pattern. */
export const MODULE = '\0'
const PATH_IN_COMMAND = new RegExp(`${MODULE}(/[^\\s"';${MODULE}]*)`, 'g')
/** Each use of a local repeats its text, so a long one would multiply the work. */
const MAX_LOCAL_LENGTH = 100

/** The path patterns that `local.NAME` and `var.NAME` stand for in the files of one directory. */
export function valuesIn(body: HclBody): (readonly [string, string])[] {
  const locals = blocksOf(body, 'locals').flatMap((block) => [...block.body.attributes])
  return [
    ...locals.map(([name, { value }]) => [`local.${name}`, toPattern(value)] as const),
    ...blocksOf(body, 'variable').map(
      (block) => [`var.${block.labels[0]}`, toPattern(block.body.attributes.get('default')?.value || null)] as const,
    ),
  ].filter(([, pattern]) => pattern.length <= MAX_LOCAL_LENGTH)
}

/** The paths that begin with `path.module`: the whole text, and each word of a command. */
export function pathsIn(text: string, directory: string): string[] {
  const whole = text.startsWith(`${MODULE}/`) ? [text.slice(1)] : []
  const words = Array.from(text.matchAll(PATH_IN_COMMAND), ([, path]) => path)
  return [...whole, ...words].map((suffix) => joinPath(directory, `.${suffix}`))
}

/** Finds paths that leave the package or do not exist. Returns sentences with their remedy. */
export function checkReferences(texts: readonly ModuleText[], files: readonly string[]) {
  const errors = new Map<string, string>()
  const warnings = new Map<string, string>()
  const outputs = texts.flatMap(({ text, file, isOutput }) => (isOutput ? pathsIn(text, parentOf(file)) : []))
  const creators = outputs.filter((pattern) => /[^*/]/.test(pattern)).map(matcher)
  const existing = withDirectories([...files, ...outputs])
  for (const { text, file, line } of texts) {
    for (const [index, path] of pathsIn(text, parentOf(file)).entries()) {
      if (existing.has(path)) continue
      const subject = `${file}:${line} uses ${path}, which`
      if (isOutside(path)) {
        if (!creators.some((creates) => creates(path)))
          errors.set(path, `${subject} is outside the module. Move it into the module.`)
      } else if (index === 0 && text.lastIndexOf(MODULE) === 0 && !/[*?[{]/.test(path)) {
        warnings.set(path, `${subject} does not exist. Unless the module creates it, build it first.`)
      }
    }
  }
  return { errors: [...errors.values()], warnings: [...warnings.values()] }
}

/** True for a normalized path that leaves the package. */
export function isOutside(path: string): boolean {
  return `${path}/`.startsWith('../')
}

/** The text of an expression, as in `ModuleString`. */
export function toPattern(node: Expression, lookUp?: (name: string) => string | undefined): string {
  const inner = (part: Expression = null): string => toPattern(part, lookUp)
  if (typeof node === 'string') return node
  if (isKind(node, 'template')) return node.parts.map(inner).join('')
  if (isKind(node, 'index') && isKind(node.of, 'name')) {
    if (node.of.name === 'path' && node.key === 'module') return MODULE
    if (typeof node.key === 'string') return lookUp?.(`${node.of.name}.${node.key}`) ?? '*'
  }
  if (!isKind(node, 'call')) return '*'
  const [first, ...rest] = node.args
  const [list = null] = rest
  if (node.name === 'abspath') return inner(first)
  if (node.name === 'fileset') return node.args.map(inner).join('/')
  if (node.name === 'format') {
    return inner(first).replaceAll(/%[^%a-z]*[%a-z]/gi, (verb) => (verb === '%%' ? '%' : inner(rest.shift())))
  }
  const isPath = node.name === 'join' && (first === '/' || first === '') && isKind(list, 'list')
  return isPath ? list.items.map(({ value }) => inner(value)).join(first) : '*'
}

/** A variable part matches any name, and a directory matches all its files. */
export function matcher(pattern: string): (path: string) => boolean {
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
