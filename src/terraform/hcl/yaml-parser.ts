// A file of its own in the bundle, which `decode-functions.ts` loads on first use.
import {
  Composer,
  CST,
  type Document,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  Lexer,
  Parser,
  type Scalar,
  type YAMLError,
  type YAMLMap,
  type YAMLSeq,
} from 'yaml'
import { YamlTokenChecker } from './yaml-token-check.ts'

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

const STANDARD_TAG = 'tag:yaml.org,2002:'

/** The library is recursive, and very slow once the stack is full. Real files have about ten levels. */
const MAX_DEPTH = 200
/** The parser's stack also has the document and the current scalar. */
const MAX_PARSER_STACK = MAX_DEPTH + 2

/** The text cannot be parsed, although clients may accept it. */
export class InvalidYamlError extends Error {}

export class YamlTooDeepError extends InvalidYamlError {}

/**
 * Parses YAML as `yamldecode` does, into the kinds of values that JSON has. `onCopy` gets the number of values
 * that each alias or merge repeats, and can throw to limit the work.
 * Returns undefined if the text has no document or several, which clients certainly reject.
 * @throws InvalidYamlError, or any error of `onCopy`
 */
export function parseYaml(text: string, onCopy: (size: number) => void): unknown {
  const document = withoutStackTraces(() => parseOnlyDocument(text))
  return document && new NodeConverter(onCopy).convert(document.contents)
}

/** The library creates an error for each fault, and a text can have 100,000. Their stack traces would take seconds. */
function withoutStackTraces<T>(work: () => T): T {
  const { stackTraceLimit } = Error
  Error.stackTraceLimit = 0
  try {
    return work()
  } finally {
    Error.stackTraceLimit = stackTraceLimit
  }
}

function parseOnlyDocument(text: string): Document.Parsed | undefined {
  const documents = new Composer(OPTIONS).compose(checkKeys(parseTokens(text)))
  const { value: first } = documents.next()
  if (!first) return undefined
  if (first.errors.some(isErrorInClients)) throw new InvalidYamlError('the syntax is invalid')
  for (const other of documents) if (isDocumentInClients(other)) return undefined
  return first
}

function* parseTokens(text: string): Generator<CST.Token> {
  const parser = new Parser()
  // This private method only decides which node a comment belongs to, and takes quadratic time after blank lines.
  Reflect.set(parser, 'atIndentedComment', () => false)
  const checker = new YamlTokenChecker(parser)
  for (const source of createLenientLexer().lex(text)) {
    if (!checker.accepts(source)) throw new InvalidYamlError('clients do not allow a tab, ? or : here')
    yield* parser.next(source)
    if (parser.stack.length > MAX_PARSER_STACK)
      throw new YamlTooDeepError(`the YAML text is nested more than ${MAX_DEPTH} levels deep`)
  }
  yield* parser.end()
}

/** A collection is no valid key, and the library would search it for line breaks once for each key around it. */
function* checkKeys(tokens: Iterable<CST.Token>): Generator<CST.Token> {
  for (const token of tokens) {
    if (token.type === 'document' && hasInvalidKey(token.value))
      throw new InvalidYamlError('a key is a list or a map, or spans lines')
    yield token
  }
}

function hasInvalidKey(token: CST.Token | undefined): boolean {
  if (!CST.isCollection(token)) return false
  return token.items.some((item) => CST.isCollection(item.key) || spansLines(item) || hasInvalidKey(item.value))
}

/** Clients need a key and its colon on one line, also in braces, unless `?` introduces the key. */
function spansLines({ start, key, sep = [] }: CST.CollectionItem): boolean {
  const colon = sep.findIndex(({ type }) => type === 'map-value-ind')
  if (colon < 0 || !CST.isScalar(key) || start.some(({ type }) => type === 'explicit-key-ind')) return false
  return [key, ...sep.slice(0, colon)].some(({ source }) => source.includes('\n'))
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

/** Clients reject any other tag, such as `!Ref`. The library keeps the text of a scalar that it cannot resolve. */
function listFittingTags(node: Scalar | YAMLSeq | YAMLMap): string[] {
  if (!isScalar(node)) return [isMap(node) ? 'map' : 'seq']
  const { value } = node
  if (value === null) return ['null']
  if (typeof value === 'boolean') return ['bool']
  return ['str', 'binary', ...(/^[-+.\d]/.test(String(value)) ? ['int', 'float', 'timestamp'] : [])]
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

  #define(node: Scalar | YAMLSeq | YAMLMap, convert: () => unknown): unknown {
    const { anchor, tag } = node
    if (tag !== undefined && !listFittingTags(node).some((name) => tag === STANDARD_TAG + name))
      throw new InvalidYamlError('a tag is unknown, or does not fit its value')
    const sizeBefore = this.#size
    this.#size += 1
    const value = convert()
    if (anchor !== undefined) this.#anchors.set(anchor, { value, size: this.#size - sizeBefore })
    return value
  }

  #resolve(anchor: string): unknown {
    const target = this.#anchors.get(anchor)
    if (target === undefined) throw new InvalidYamlError('an alias has no anchor before it')
    this.#onCopy(target.size)
    this.#size += target.size
    return target.value
  }

  /** As in clients, the last value of a key wins, also if `<<` supplies it. */
  #convertMap({ items }: YAMLMap): object {
    const members = items.flatMap((pair): [string, unknown][] => {
      const key = this.convert(pair.key)
      if (typeof key === 'object') throw new InvalidYamlError('a key is null, a list or a map')
      const value = this.convert(pair.value)
      return key === '<<' ? this.#listMergedMembers(value) : [[String(key), value]]
    })
    return Object.fromEntries(members)
  }

  /** Only clients with go-cty-yaml 1.2 or later accept a list of maps. Unlike in the standard, its last map wins. */
  #listMergedMembers(value: unknown): [string, unknown][] {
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
