import { type CST, isAlias, isMap, isScalar, isSeq, type Scalar, type YAMLMap, type YAMLSeq } from 'yaml'
import { resolveYamlScalar } from './yaml-scalar.ts'

/** The text cannot be parsed, although clients may accept it. */
export class InvalidYamlError extends Error {}

const STANDARD_TAG = 'tag:yaml.org,2002:'
const BASE64 = /^[A-Za-z\d+/]*={0,2}$/

/** The library's own conversion takes quadratic time for many aliases, and merges keys in another order. */
export class YamlNodeConverter {
  /** True once a list has followed `<<`. */
  mergesList = false
  readonly #anchors = new Map<string, { readonly value: unknown; readonly size: number }>()
  /** The anchors of the collections around the current node. */
  readonly #openAnchors: string[] = []
  readonly #onCopy: (size: number) => void
  /** The number of values so far, with all aliases expanded. */
  #size = 0

  constructor(onCopy: (size: number) => void) {
    this.#onCopy = onCopy
  }

  convert(node: unknown): unknown {
    if (isAlias(node)) return this.#resolve(node.source)
    if (isScalar(node)) return this.#define(node, () => convertScalar(node))
    if (isSeq(node)) return this.#define(node, () => node.items.map((item) => this.convert(item)))
    if (isMap(node)) return this.#define(node, () => this.#convertMap(node))
    return null
  }

  #define(node: Scalar | YAMLSeq | YAMLMap, convert: () => unknown): unknown {
    const { anchor } = node
    if (!isScalar(node)) assertTagFits(node, [isMap(node) ? 'map' : 'seq'])
    if (anchor !== undefined) this.#openAnchors.push(anchor)
    const sizeBefore = this.#size
    this.#size += 1
    const value = convert()
    if (anchor === undefined) return value
    this.#openAnchors.pop()
    this.#anchors.set(anchor, { value, size: this.#size - sizeBefore })
    return value
  }

  #resolve(anchor: string): unknown {
    const target = this.#anchors.get(anchor)
    if (target === undefined) throw new InvalidYamlError('an alias has no anchor before it')
    if (this.#openAnchors.includes(anchor)) throw new InvalidYamlError('an alias is inside its anchor')
    this.#onCopy(target.size)
    this.#size += target.size
    return target.value
  }

  /** As in clients, the last value of a key wins, also if `<<` supplies it. */
  #convertMap({ items }: YAMLMap): object {
    const members = items.flatMap((pair): [string, unknown][] => {
      if (!isScalar(pair.key)) throw new InvalidYamlError('a key is an alias, a list or a map')
      // Clients ignore the anchor of a key.
      const key = convertScalar(pair.key)
      if (key === null) throw new InvalidYamlError('a key is null')
      this.#size += 1
      const value = this.convert(pair.value)
      const isMerge = key === '<<' && pair.key.tag === undefined
      return isMerge ? this.#listMergedMembers(value) : [[String(key), value]]
    })
    return Object.fromEntries(members)
  }

  /** Unlike in the standard, the last map of a list wins. */
  #listMergedMembers(value: unknown): [string, unknown][] {
    this.mergesList ||= Array.isArray(value)
    const maps: unknown[] = Array.isArray(value) ? value : [value]
    return maps.flatMap((map) => {
      if (typeof map !== 'object' || map === null || Array.isArray(map))
        throw new InvalidYamlError('only maps can be merged')
      const members = Object.entries(map)
      this.#onCopy(members.length)
      return members
    })
  }
}

/** Clients reject any other tag, such as `!Ref`. */
function assertTagFits({ tag }: Scalar | YAMLSeq | YAMLMap, names: readonly string[]): void {
  if (tag !== undefined && !names.some((name) => tag === STANDARD_TAG + name))
    throw new InvalidYamlError('a tag is unknown, or does not fit its value')
}

/**
 * Only quotes or a tag keep a text as it is. Clients also resolve a block scalar, and then convert it to a string. So
 * `1.10` becomes "1.1", and an empty one is null.
 */
function convertScalar(node: Scalar): unknown {
  const text = readText(node)
  if (node.tag === `${STANDARD_TAG}str`) return text
  if (node.tag === `${STANDARD_TAG}binary` && isBase64(text)) return text
  const isQuoted = node.type === 'QUOTE_DOUBLE' || node.type === 'QUOTE_SINGLE'
  if (isQuoted && node.tag === undefined) return text
  const resolved = resolveYamlScalar(text)
  if (resolved === undefined) throw new InvalidYamlError('clients cannot represent a number')
  assertTagFits(node, resolved.tags)
  if (isQuoted) return text
  const { value } = resolved
  const isUntaggedBlock = node.type !== 'PLAIN' && node.tag === undefined
  return isUntaggedBlock && value !== null ? String(value) : value
}

function readText({ source: text = '', srcToken }: Scalar): string {
  return srcToken?.type === 'block-scalar' ? correctBlockText(text, srcToken) : text
}

/** `text` is what the library made of the block scalar. */
function correctBlockText(text: string, { props: [header], source }: CST.BlockScalar): string {
  const indentInSource = measureFirstIndent(source)
  if (indentInSource === 0) throw new InvalidYamlError('a block scalar is not indented')
  if (indentInSource === undefined) {
    const statesIndent = header?.type === 'block-scalar-header' && /\d/.test(header.source)
    if (statesIndent && source.includes(' ')) throw new InvalidYamlError('a block scalar has only spaces')
    return source.includes('\n') ? text : ''
  }
  // The library adds a line break if the file ends without one.
  const indent = indentInSource - (measureFirstIndent(text) ?? 0)
  const lastLine = source.slice(source.lastIndexOf('\n') + 1)
  return lastLine.length > indent ? text.replace(/\n$/, '') : text
}

/** The spaces at the start of the first line that has anything else. */
function measureFirstIndent(text: string): number | undefined {
  return /^ *(?=[^ \r\n])/m.exec(text)?.[0].length
}

function isBase64(text: string): boolean {
  const joined = text.replaceAll(/[\r\n]/g, '')
  return joined.length % 4 === 0 && BASE64.test(joined)
}
