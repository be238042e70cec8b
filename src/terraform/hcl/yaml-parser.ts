// A file of its own in the bundle, which `decode-functions.ts` loads on first use.
import { Composer, CST, type Document, Lexer, Parser, type YAMLError } from 'yaml'
import { InvalidYamlError, YamlNodeConverter } from './yaml-nodes.ts'
import { hasUnsupportedCharacter, YamlTokenChecker } from './yaml-token-check.ts'

export { InvalidYamlError }

/** Clients accept repeated keys, and have their own rules for scalars, whichever version a document states. */
const OPTIONS: ConstructorParameters<typeof Composer>[0] = {
  schema: 'failsafe',
  resolveKnownTags: false,
  uniqueKeys: false,
  keepSourceTokens: true,
}

/** The library is recursive, and very slow once the stack is full. Real files have about ten levels. */
const MAX_DEPTH = 200
/** The parser's stack also has the document and the current scalar. */
const MAX_PARSER_STACK = MAX_DEPTH + 2

export class YamlTooDeepError extends InvalidYamlError {}

export interface ParsedYaml {
  readonly data: unknown
  /** Only clients with go-cty-yaml 1.2 or later accept a list after `<<`. */
  readonly mergesList: boolean
}

/**
 * Parses YAML as `yamldecode` does, into the kinds of values that JSON has. `onCopy` gets the number of values
 * that each alias or merge repeats, and can throw to limit the work.
 * Returns undefined if the text has no document or several, which clients certainly reject.
 * @throws InvalidYamlError, or any error of `onCopy`
 */
export function parseYaml(text: string, onCopy: (size: number) => void): ParsedYaml | undefined {
  if (hasUnsupportedCharacter(text)) throw new InvalidYamlError('it has a control character or an unusual line break')
  const document = withoutStackTraces(() => parseOnlyDocument(text))
  if (document === undefined) return undefined
  const converter = new YamlNodeConverter(onCopy)
  const data = converter.convert(document.contents)
  return { data, mergesList: converter.mergesList }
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
  if (!isDocumentInClients(first)) throw new InvalidYamlError('the first document has no start and no content')
  for (const other of documents) if (isDocumentInClients(other)) return undefined
  return first
}

function* parseTokens(text: string): Generator<CST.Token> {
  const parser = new Parser()
  // This private method only decides which node a comment belongs to, and takes quadratic time after blank lines.
  Reflect.set(parser, 'atIndentedComment', () => false)
  const checker = new YamlTokenChecker(parser)
  for (const source of respellForLibrary(createLenientLexer().lex(text))) {
    if (!checker.accepts(source)) throw new InvalidYamlError('clients reject a token, or read it differently')
    yield* parser.next(source)
    if (parser.stack.length > MAX_PARSER_STACK)
      throw new YamlTooDeepError(`the YAML text is nested more than ${MAX_DEPTH} levels deep`)
  }
  yield* parser.end()
}

/** Unlike the library, clients accept the escape `\'`, and a lone dash in brackets. */
function* respellForLibrary(tokens: Iterable<string>): Generator<string> {
  let previous = ''
  let isDashPending = false
  for (const source of tokens) {
    // The lexer puts an empty scalar between a dash and a comma.
    if (isDashPending && [CST.SCALAR, ''].includes(source)) continue
    if (isDashPending) yield* /^[,\]}]$/.test(source) ? [CST.SCALAR, '-'] : ['-']
    const type = previous === CST.SCALAR ? 'text' : CST.tokenType(source)
    previous = source
    isDashPending = type === 'seq-item-ind'
    if (type === 'double-quoted-scalar') yield source.replaceAll(/\\./gs, (pair) => (pair === "\\'" ? "'" : pair))
    else if (!isDashPending) yield source
  }
  if (isDashPending) yield '-'
}

/** A collection is no valid key, and the library would search it for line breaks once for each key around it. */
function* checkKeys(tokens: Iterable<CST.Token>): Generator<CST.Token> {
  for (const token of tokens) {
    if (token.type === 'document' && hasInvalidKey(token.value))
      throw new InvalidYamlError('a key is a list or a map, spans lines, or lacks its colon')
    yield token
  }
}

function hasInvalidKey(token: CST.Token | undefined): boolean {
  if (!CST.isCollection(token)) return false
  return token.items.some(
    (item) => CST.isCollection(item.key) || spansLines(item) || lacksColon(item) || hasInvalidKey(item.value),
  )
}

/** Clients need a key with its tag, anchor and colon on one line, also in braces, unless `?` introduces the key. */
function spansLines({ start, key, sep = [] }: CST.CollectionItem): boolean {
  const colon = sep.findIndex(({ type }) => type === 'map-value-ind')
  if (colon < 0 || start.some(({ type }) => type === 'explicit-key-ind')) return false
  const firstProperty = start.findIndex(({ type }) => type === 'tag' || type === 'anchor')
  const properties = firstProperty < 0 ? [] : start.slice(firstProperty)
  const tokens = [...properties, ...(CST.isScalar(key) ? [key] : []), ...sep.slice(0, colon)]
  return tokens.some(({ source }) => source.includes('\n'))
}

/** The library ignores what follows a key without a colon, as in `? "a" b`. */
function lacksColon({ sep, value }: CST.CollectionItem): boolean {
  if (sep === undefined || sep.some(({ type }) => type === 'map-value-ind')) return false
  return value !== undefined || sep.some(({ type }) => !['space', 'newline', 'comment'].includes(type))
}

/**
 * Clients ignore the indentation inside brackets and quotes. The library has no option for that, so this wraps two of
 * its private methods. The test of YAML against the real clients fails if they change.
 */
function createLenientLexer(): Lexer {
  const lexer = new Lexer()
  // Otherwise the lexer drops the last lines of a block scalar if they have only spaces, even those that are content.
  Reflect.defineProperty(lexer, 'blockScalarKeep', { get: () => true, set: () => undefined })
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
  const hasProperty = (contents?.tag ?? contents?.anchor) !== undefined
  return directives.docStart === true || !isEmpty || hasProperty
}
