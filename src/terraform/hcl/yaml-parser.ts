// A file of its own in the bundle, which `functions.ts` loads on first use.
import {
  Composer,
  type Document,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  Lexer,
  Parser,
  type YAMLError,
  type YAMLMap,
} from 'yaml'

/** Clients accept repeated keys and the booleans of YAML 1.1, whichever version a document states. */
const OPTIONS: ConstructorParameters<typeof Composer>[0] = {
  schema: 'core',
  resolveKnownTags: false,
  uniqueKeys: false,
  customTags: [
    {
      tag: 'tag:yaml.org,2002:bool',
      default: true,
      test: /^(?:[YyNn]|[Yy]es|YES|[Nn]o|NO|[Oo]n|ON|[Oo]ff|OFF)$/,
      resolve: (text: string) => /^(?:y|on)/i.test(text),
    },
  ],
}

/**
 * Parses YAML as `yamldecode` does, into the kinds of values that JSON has. `onCopy` gets the number of values
 * that each alias or merge repeats, and can throw to limit the work.
 * Returns undefined if the text has no document or several, which clients certainly reject.
 * @throws Error if the text cannot be parsed, although clients may accept it; any error of `onCopy`
 */
export function parseYaml(text: string, onCopy: (size: number) => void): unknown {
  const parser = new Parser()
  const tokens = [...createLenientLexer().lex(text)].flatMap((source) => [...parser.next(source)])
  const [document, ...others] = new Composer(OPTIONS).compose([...tokens, ...parser.end()])
  if (document === undefined) return undefined
  const error = document.errors.find(isErrorInClients)
  if (error !== undefined) throw error
  if (others.some(isDocumentInClients)) return undefined
  return new NodeConverter(onCopy).convert(document.contents)
}

/**
 * Clients ignore the indentation inside brackets and quotes. The library has no option for that, so this wraps two of
 * its private methods. The test of YAML against the real clients fails if they change.
 */
function createLenientLexer(): Lexer {
  const lexer = new Lexer()
  for (const method of ['parseFlowCollection', 'parseQuotedScalar']) {
    const parse: () => Generator<string, unknown> = Reflect.get(lexer, method)
    Reflect.set(lexer, method, function* () {
      const requiredIndent: number = Reflect.get(lexer, 'indentNext')
      Reflect.set(lexer, 'indentNext', 0)
      const nextState = yield* parse.call(lexer)
      Reflect.set(lexer, 'indentNext', requiredIndent)
      return nextState
    })
  }
  return lexer
}

/** Clients need no space before a comment that follows a quote or a bracket. */
function isErrorInClients({ message }: YAMLError): boolean {
  return !message.startsWith('Comments must be separated')
}

/** The library starts an empty document at each repeated `...`, which clients skip. */
function isDocumentInClients({ directives, contents }: Document.Parsed): boolean {
  const isEmpty = contents === null || contents.range[0] === contents.range[1]
  return directives.docStart === true || !isEmpty
}

/** The library's own conversion takes quadratic time for many aliases, and merges keys in another order. */
class NodeConverter {
  readonly #anchors = new Map<string, { readonly value: unknown; readonly size: number }>()
  readonly #onCopy: (size: number) => void
  /** The number of values so far, with all aliases expanded. */
  #size = 0

  constructor(onCopy: (size: number) => void) {
    this.#onCopy = onCopy
  }

  convert(node: unknown): unknown {
    if (isAlias(node)) return this.#resolve(node.source)
    if (isScalar(node)) return this.#define(node, () => node.value)
    if (isSeq(node)) return this.#define(node, () => node.items.map((item) => this.convert(item)))
    if (isMap(node)) return this.#define(node, () => this.#convertMap(node))
    return null
  }

  #define({ anchor }: { readonly anchor?: string }, convert: () => unknown): unknown {
    const sizeBefore = this.#size
    this.#size += 1
    const value = convert()
    if (anchor !== undefined) this.#anchors.set(anchor, { value, size: this.#size - sizeBefore })
    return value
  }

  #resolve(anchor: string): unknown {
    const target = this.#anchors.get(anchor)
    if (target === undefined) throw new Error('an alias has no anchor before it')
    this.#onCopy(target.size)
    this.#size += target.size
    return target.value
  }

  /** As in clients, the last value of a key wins, also if `<<` supplies it. */
  #convertMap({ items }: YAMLMap): object {
    const members = items.flatMap((pair): [string, unknown][] => {
      const key = this.convert(pair.key)
      if (typeof key === 'object') throw new Error('a key is null, a list or a map')
      const value = this.convert(pair.value)
      return key === '<<' ? this.#listMergedMembers(value) : [[String(key), value]]
    })
    return Object.fromEntries(members)
  }

  /** Only clients with go-cty-yaml 1.2 or later accept a list of maps. Unlike in the standard, its last map wins. */
  #listMergedMembers(value: unknown): [string, unknown][] {
    const maps: unknown[] = Array.isArray(value) ? value : [value]
    return maps.flatMap((map) => {
      if (typeof map !== 'object' || map === null || Array.isArray(map)) throw new Error('only maps can be merged')
      const members = Object.entries(map)
      this.#onCopy(members.length)
      return members
    })
  }
}
