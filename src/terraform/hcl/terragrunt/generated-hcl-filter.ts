import { parseHclExpression } from '../expression-syntax.ts'
import { joinHclStringsWithinLimit } from '../functions.ts'
import { type HclBody, type HclExpression, isExpressionKind } from '../hcl-body.ts'
import { HclFileError } from '../hcl-file-error.ts'
import { parseHcl } from '../hcl-syntax.ts'
import { HclNotConstantError } from '../value.ts'

/**
 * What the next interpolation of a generated file means for `init`.
 * - `needed`: it may declare a provider or call a module.
 * - `settings`: it begins a line among the settings of a provider or resource, of which only a few arguments count.
 * - `name`: it is a name that only has to be unique.
 * - `value`: it is part of a comment or of a value, which counts only if a source or version refers to it.
 */
export type InterpolationInitRelevance = 'needed' | 'settings' | 'name' | 'value'

const ARGUMENTS = /^[^{]*$/
const PROVIDER_ARGUMENT = /^provider\b/
/** A block of any other type gets a warning if it has a source. */
const SOURCE_ARGUMENT = /^source\s*$/
/** The statements that affect `init`, by the type of their block. */
const KEPT: ReadonlyMap<string, RegExp> = new Map(
  Object.entries({
    terraform: /^required_providers\b/,
    required_providers: ARGUMENTS,
    provider: /^(?:version|alias)\b/,
    resource: PROVIDER_ARGUMENT,
    data: PROVIDER_ARGUMENT,
    ephemeral: PROVIDER_ARGUMENT,
    action: PROVIDER_ARGUMENT,
    import: /^(?:provider|to)\b/,
    check: /^data\b/,
    module: ARGUMENTS,
    symbols: ARGUMENTS,
    locals: ARGUMENTS,
    variable: ARGUMENTS,
  }),
)
const WITH_SETTINGS = /^(?:provider|resource|data|ephemeral|action)$/
const BEFORE_NAME = /^(?:alias\s*=|provider\s*=\s*[\w-]+\.|(?:resource|data|ephemeral|action)\s+\S+\s|output\s)/
/** These arguments are read as syntax, not evaluated. */
const REFERENCE = /^(?:(?:resource|data|ephemeral|action|import) (?:provider|to)|variable type)\b/
const TOKEN = /\\[\\"]|\$\$\{|%%\{|[$%]\{|\/\*|\*\/|\/\/|<<-?[\w-]+(?=\r?\n)|[\w \t-]+|./gs
const CLOSERS: ReadonlyMap<string, string> = new Map(
  Object.entries({ '(': ')', '[': ']', '{': '}', '"': '"', '/*': '*/', '//': '\n', '#': '\n' }),
)
const MAX_HEAD_LENGTH = 200
const DEFERRED = 'deferred:'

type Chunk = string | (() => string)

/**
 * Receives a generated file in chunks, and keeps only the statements that can affect `init`. Line numbers are
 * preserved.
 */
export class TerragruntGeneratedHclPruner {
  #text = ''
  /** The types of the open blocks. */
  readonly #blocks: string[] = []
  /** What closes the open brackets, strings, heredocs and comments of the statement. */
  readonly #closers: string[] = []
  /** The beginning of the statement, without comments. */
  #head = ''
  #statement: Chunk[] = []
  /** The index in `#statement` after the equals sign. */
  #valueAt: number | undefined
  #line = ''
  readonly #deferred: Chunk[][] = []

  get relevance(): InterpolationInitRelevance {
    const block = this.#blocks.at(-1)
    if (this.#isInComment) return 'value'
    if (block !== undefined && !KEPT.has(block)) return 'value'
    if (block !== undefined && this.#head === '') return WITH_SETTINGS.test(block) ? 'settings' : 'needed'
    if (!this.#isKept(this.#head.replace(/=.*/s, ''))) return 'value'
    if ((block === undefined || WITH_SETTINGS.test(block)) && BEFORE_NAME.test(this.#head)) return 'name'
    const isSyntax = block === 'required_providers' || REFERENCE.test(`${block} ${this.#head}`)
    return isSyntax || this.#valueAt === undefined ? 'needed' : 'value'
  }

  get startsStatement(): boolean {
    return this.#head === ''
  }

  /** True if a line break would end the statement. */
  get endsWithLine(): boolean {
    return this.#closers.every((closer) => closer === '\n')
  }

  get isInString(): boolean {
    return this.#closers.at(-1) === '"'
  }

  append(text: string): void {
    for (const [token] of text.matchAll(TOKEN)) {
      if (token === '\n') {
        if (['\n', `<<${this.#line.trim()}`].includes(this.#closers.at(-1) ?? '')) this.#closers.pop()
        this.#line = ''
      } else if (this.#line.length < MAX_HEAD_LENGTH) this.#line += token
      if (this.#closers.length > 0 || !this.#readStructure(token)) this.#readInStatement(token)
    }
  }

  /** Appends a part of a value. `generate` is only called if the value is evaluated. */
  defer(generate: () => string): void {
    if (!this.#isInComment) this.#statement.push(generate)
  }

  /** @throws HclFileError */
  parse(): HclBody {
    this.#endStatement()
    return this.#bind(parseHcl(this.#text))
  }

  get #isInComment(): boolean {
    return ['\n', '*/'].includes(this.#closers.at(-1) ?? '')
  }

  #isKept(head: string): boolean {
    const block = this.#blocks.at(-1)
    return block === undefined || (KEPT.get(block) ?? SOURCE_ARGUMENT).test(head)
  }

  /** Handles the tokens that begin or end a block or statement. False for any other. */
  #readStructure(token: string): boolean {
    const opensBlock = token === '{' && this.#valueAt === undefined && this.#isKept(`${this.#head}{`)
    if (!opensBlock && token !== '}' && token !== '\n') return false
    const [type = ''] = /^[\w-]*/.exec(this.#head) ?? []
    this.#endStatement()
    if (opensBlock) this.#blocks.push(type)
    else if (token === '}') this.#blocks.pop()
    this.#text += token
    return true
  }

  #readInStatement(token: string): void {
    const closer = this.#closers.at(-1) ?? ''
    const wasInComment = this.#isInComment
    this.#statement.push(token)
    if (token === closer) this.#closers.pop()
    else if (closer === '"' || closer.startsWith('<<')) {
      if (/^[$%]\{/.test(token)) this.#closers.push('}')
    } else if (!wasInComment) {
      const opened = token.startsWith('<<') ? token.replace('<<-', '<<') : CLOSERS.get(token)
      if (opened !== undefined) this.#closers.push(opened)
      else if (token === '=' && closer === '') this.#valueAt ??= this.#statement.length
    }
    if (!wasInComment && !this.#isInComment && this.#head.length < MAX_HEAD_LENGTH)
      this.#head = (this.#head + token).trimStart().slice(0, MAX_HEAD_LENGTH)
  }

  #endStatement(): void {
    const chunks = this.#statement
    const text = chunks.filter((chunk) => typeof chunk === 'string').join('')
    const lineBreaks = text.replace(/[^\n]+/g, '')
    if (!this.#isKept(this.#head.replace(/=.*/s, ''))) this.#text += lineBreaks
    else if (chunks.every((chunk) => typeof chunk === 'string')) this.#text += text
    else {
      const index = this.#deferred.push(chunks.slice(this.#valueAt)) - 1
      this.#text += `${this.#head.replace(/=.*/s, '')}= ([${lineBreaks}"${DEFERRED}", ${index}])`
    }
    this.#statement = []
    this.#head = ''
    this.#valueAt = undefined
  }

  /** Replaces the markers of deferred values. */
  #bind({ attributes, blocks }: HclBody): HclBody {
    const bound = (value: HclExpression): HclExpression => {
      const [marker, index] = isExpressionKind(value, 'list') ? value.items.map((item) => item.value) : []
      const chunks = marker === DEFERRED ? this.#deferred[Number(index)] : undefined
      return chunks === undefined ? value : { kind: 'deferred', generate: () => parseValue(chunks) }
    }
    return {
      attributes: new Map(Array.from(attributes, ([name, item]) => [name, { ...item, value: bound(item.value) }])),
      blocks: blocks.map((block) => ({ ...block, body: this.#bind(block.body) })),
    }
  }
}

/**
 * Parses the text of one expression.
 * @throws HclNotConstantError
 */
function parseValue(chunks: readonly Chunk[]): HclExpression {
  const text = joinHclStringsWithinLimit(chunks.map((chunk) => (typeof chunk === 'string' ? chunk : chunk())))
  try {
    return parseHclExpression(`${text}\n`)
  } catch (error) {
    throw error instanceof HclFileError
      ? new HclNotConstantError(`the generated value is invalid: ${error.message}`)
      : error
  }
}
