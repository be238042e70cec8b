import { isMap, isNode, isPair, isScalar, isSeq, LineCounter, type Node, parseDocument, visit } from 'yaml'
import { MirrorError } from '../base/errors.ts'
import type { SettingPath } from './schema-path.ts'

/** Aliases inside anchors multiply, so without a limit, a short file could fill the memory. */
const MAX_ANCHOR_USES = 1_000

/** A parsed configuration file, with the positions of its keys. */
export interface ConfigDocument {
  /** Maps, lists and scalars. An empty file is an empty map. */
  readonly settings: unknown
  /** The position of the key, or of its nearest ancestor in the file: `config.yaml:3:5`. */
  locate(path: SettingPath): string
}

/**
 * Parses a configuration file. `name` is for messages, which never quote the text, because it may be a secret.
 * @throws MirrorError `CONFIGURATION` for invalid YAML, duplicate keys, or a top level that is not a map
 */
export function parseConfigDocument(pasted: string, name: string): ConfigDocument {
  const text = stripPasteArtifacts(pasted)
  const lineCounter = new LineCounter()
  const document = parseDocument(text, { lineCounter, uniqueKeys: true, merge: true, prettyErrors: false })
  const formatPosition = (offset: number) => {
    const { line, col } = lineCounter.linePos(offset)
    return `${name}:${line}:${col}`
  }
  const problems = [...document.errors, ...document.warnings]
  if (problems.length > 0) {
    const lines = problems.map(
      ({ code, pos: [at] }) => `${formatPosition(at)}: not valid YAML: ${explain(code, text, at)}`,
    )
    // The library may report one position twice.
    const distinct = [...new Set(lines)]
    throw new MirrorError('CONFIGURATION', distinct.join('\n'), { problems: distinct })
  }
  assertNoCycles(document, formatPosition)
  const settings = toSettings(document, name)
  return { settings, locate: (path) => formatPosition(findOffset(document, path)) }
}

/** Removes copy-and-paste artifacts: a code fence, and no-break spaces before keys and values. Positions stay. */
function stripPasteArtifacts(text: string): string {
  return text
    .replace(/^(\s*)```\w*(\r?\n.*\n)```\s*$/s, '$1$2')
    .replaceAll(/^[ \u00a0]*(?:-[ \u00a0]+)?(?:[^\s"'#]+:[ \u00a0]+)?/gm, (start) => start.replaceAll('\u00a0', ' '))
}

/** The library's own message may quote the text, its code does not. */
function explain(code: string, text: string, offset: number): string {
  const start = text.lastIndexOf('\n', offset - 1) + 1
  const [line = ''] = text.slice(start, start + 200).split('\n')
  if (/^ *\t/.test(line)) return 'the line is indented with a tab; use spaces'
  if (code === 'DUPLICATE_KEY') return 'duplicate key; it appears earlier too, so move the settings of both under one'
  if (/: +(?:>=?|!=) *v?\d/.test(line)) return 'a version constraint that begins with > or ! needs quotes: ">= 5.0"'
  return code.toLowerCase().replaceAll('_', ' ')
}

type YamlDocument = ReturnType<typeof parseDocument>

function assertNoCycles(document: YamlDocument, formatPosition: (offset: number) => string): void {
  visit(document, {
    Alias(_, alias, ancestors) {
      // Resolving walks the whole document, so the names are compared first.
      const enclosing = ancestors.findLast((node) => isNode(node) && node.anchor === alias.source)
      if (enclosing === undefined || enclosing !== alias.resolve(document)) return
      const message = 'this alias is inside its own anchor; replace it with a value'
      throw new MirrorError('CONFIGURATION', `${formatPosition(startOf(alias))}: ${message}`, {})
    },
  })
}

function toSettings(document: YamlDocument, name: string): unknown {
  const settings = toJs(document, name) ?? {}
  if (typeof settings === 'object' && !Array.isArray(settings)) return settings
  throw new MirrorError('CONFIGURATION', `${name}: expected a map of settings at the top level`, {})
}

function toJs(document: YamlDocument, name: string): unknown {
  try {
    // The library counts the anchor itself too.
    return document.toJS({ maxAliasCount: MAX_ANCHOR_USES + 1 })
  } catch (error) {
    throw new MirrorError('CONFIGURATION', `${name}: ${explainAliasError(String(error))}`, {})
  }
}

/** These errors of the library have no code. */
function explainAliasError(message: string): string {
  if (message.includes('Excessive alias count'))
    return `an anchor is used more than ${MAX_ANCHOR_USES} times, counting uses through other anchors; repeat its value under a second anchor`
  if (message.includes('Merge sources')) return 'not valid YAML: << needs a map, or the alias of an earlier map'
  return 'not valid YAML: an alias has no anchor; a pattern that begins with * needs quotes'
}

function findOffset(document: YamlDocument, path: SettingPath): number {
  let node: unknown = document.contents
  let offset = isNode(node) ? startOf(node) : 0
  for (const key of path) {
    const target = isNode(node) && 'resolve' in node ? node.resolve(document) : node
    const child = findChild(target, key)
    if (child === undefined) return offset
    offset = child.offset ?? offset
    node = child.node
  }
  return offset
}

function findChild(node: unknown, key: PropertyKey): { offset: number | undefined; node: unknown } | undefined {
  if (isMap(node)) {
    const pair = node.items.find((item) => isPair(item) && isScalar(item.key) && String(item.key.value) === String(key))
    return pair && { offset: isNode(pair.key) ? startOf(pair.key) : undefined, node: pair.value }
  }
  if (!isSeq(node)) return undefined
  const item: unknown = node.items[Number(key)]
  return item === undefined ? undefined : { offset: isNode(item) ? startOf(item) : undefined, node: item }
}

function startOf(node: Node): number {
  return node.range?.[0] ?? 0
}
