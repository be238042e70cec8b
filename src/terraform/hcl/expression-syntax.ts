import type { ForExpression, HclExpression, HclExpressionWithLine } from './hcl-body.ts'
import { HclCursor } from './hcl-cursor.ts'
import { parseHclWithinLimits } from './hcl-file-error.ts'
import { HclTemplateReader } from './template-syntax.ts'

const NUMBER = /\d+(?:\.\d+|\.(?=[eE][+-]?\d))?(?:[eE][+-]?\d+)?/y
const DIGITS = /\d+/y
const HEREDOC = /<<-?[\p{ID_Start}_][\p{ID_Continue}-]*\r?\n/uy
const OPERATOR = /\|\||&&|[=!<>]=|[<>+*/%-]/y
const PRECEDENCE: ReadonlyMap<string, number> = new Map(
  ['||', '&&', '== !=', '< <= > >=', '+ -', '* / %'].flatMap((level, n) => level.split(' ').map((each) => [each, n])),
)
const KEYWORDS: ReadonlyMap<string, HclExpression> = new Map(Object.entries({ true: true, false: false, null: null }))
const EXPRESSION_READERS = { readExpression: readHclExpression, readLoopHead }

/** @throws HclFileError */
export function readHclExpression(cursor: HclCursor): HclExpression {
  const test = readOperation(cursor, 0)
  if (!cursor.take('?')) return test
  const yes = readHclExpression(cursor)
  cursor.expect(':', 'Missing false expression in conditional')
  return { kind: 'condition', test, yes, no: readHclExpression(cursor) }
}

/**
 * Reads a string whose opening quote was consumed.
 * @throws HclFileError
 */
export function readHclQuotedString(cursor: HclCursor): HclExpression {
  return new HclTemplateReader(cursor, EXPRESSION_READERS, { end: 'quote' }).read()
}

/**
 * Parses a template without quotes, as in the strings of the JSON syntax.
 * @throws HclFileError
 */
export function parseHclTemplate(text: string): HclExpression {
  return new HclTemplateReader(new HclCursor(text), EXPRESSION_READERS, { end: 'text' }).read()
}

/**
 * Parses a text that is one expression.
 * @throws HclFileError
 */
export function parseHclExpression(text: string): HclExpression {
  const cursor = new HclCursor(text)
  const expression = parseHclWithinLimits(text, () => cursor.nested(true, () => readHclExpression(cursor)))
  if (cursor.peek(true)) throw cursor.fault('Extra characters after expression')
  return expression
}

function readOperation(cursor: HclCursor, lowest: number): HclExpression {
  let left = readOperand(cursor)
  for (;;) {
    cursor.peek()
    const start = cursor.offset
    const operator = cursor.match(OPERATOR)
    if (operator === undefined) return left
    const precedence = PRECEDENCE.get(operator) ?? 0
    if (precedence < lowest) {
      cursor.offset = start
      return left
    }
    left = { kind: 'operation', operator, left, right: readOperation(cursor, precedence + 1) }
  }
}

function readOperand(cursor: HclCursor): HclExpression {
  if (cursor.take('-')) return { kind: 'operation', operator: '-', left: 0, right: readOperand(cursor) }
  if (cursor.take('!')) return { kind: 'condition', test: readOperand(cursor), yes: false, no: true }
  let of = readTerm(cursor)
  for (;;) {
    let key: HclExpression | undefined
    const hasBrackets = cursor.take('[')
    if (hasBrackets) key = cursor.nested(true, () => readIndex(cursor))
    else if (!cursor.text.startsWith('...', cursor.offset) && cursor.take('.')) key = readAttributeName(cursor)
    else return of
    of = key === undefined ? { kind: 'splat', of } : { kind: 'index', of, key, hasBrackets }
  }
}

/** Undefined for a splat. */
function readIndex(cursor: HclCursor): HclExpression | undefined {
  const key = cursor.take('*') ? undefined : readHclExpression(cursor)
  cursor.expect(']', 'Missing close bracket on index')
  return key
}

/** Undefined for a splat. */
function readAttributeName(cursor: HclCursor): string | undefined {
  if (cursor.take('*')) return undefined
  const name = cursor.name() ?? cursor.match(DIGITS)
  if (name === undefined) throw cursor.fault('Invalid attribute name: a name must follow the dot')
  return name
}

function readTerm(cursor: HclCursor): HclExpression {
  if (cursor.take('"')) return readHclQuotedString(cursor)
  if (cursor.take('[')) return cursor.nested(true, () => readList(cursor))
  if (cursor.take('{')) return cursor.nested(false, () => readObject(cursor))
  if (cursor.take('(')) return cursor.nested(true, () => readParenthesized(cursor))
  const name = cursor.name()
  if (name !== undefined) return readNamed(cursor, name)
  const number = cursor.match(NUMBER)
  if (number !== undefined) return Number(number)
  const marker = cursor.match(HEREDOC)?.replace(/^<<-?|\s+$/g, '')
  if (marker !== undefined) return new HclTemplateReader(cursor, EXPRESSION_READERS, { end: 'marker', marker }).read()
  throw cursor.fault('Invalid expression: expected a value')
}

function readParenthesized(cursor: HclCursor): HclExpression {
  const inner = readHclExpression(cursor)
  cursor.expect(')', 'Unbalanced parentheses')
  return inner
}

function readNamed(cursor: HclCursor, first: string): HclExpression {
  let name = first
  while (cursor.take('::')) name += `::${cursor.name() ?? ''}`
  if (cursor.take('(')) return cursor.nested(true, () => readCall(cursor, name))
  if (name !== first) throw cursor.fault('Missing open parenthesis: only functions have :: in their names')
  const keyword = KEYWORDS.get(name)
  return keyword === undefined ? { kind: 'name', name } : keyword
}

function readCall(cursor: HclCursor, name: string): HclExpression {
  const args: HclExpression[] = []
  let spreads = false
  while (cursor.peek() !== ')') {
    args.push(readHclExpression(cursor))
    spreads = cursor.take('...')
    if (spreads || !cursor.take(',')) break
  }
  cursor.expect(')', 'Missing argument separator')
  return { kind: 'call', name, args, spreads }
}

function readList(cursor: HclCursor): HclExpression {
  if (cursor.keyword('for')) return readFor(cursor, ']')
  const items: HclExpressionWithLine[] = []
  while (cursor.peek() !== ']') {
    items.push({ line: cursor.line, value: readHclExpression(cursor) })
    if (!cursor.take(',')) break
  }
  cursor.expect(']', 'Missing item separator')
  return { kind: 'list', items }
}

function readObject(cursor: HclCursor): HclExpression {
  cursor.peek(true)
  if (cursor.keyword('for')) return cursor.nested(true, () => readFor(cursor, '}'))
  const entries: (HclExpressionWithLine & { key: HclExpression })[] = []
  for (let next = cursor.peek(true); next !== '}'; next = cursor.peek(true)) {
    const written = readHclExpression(cursor)
    // A bare name is the key itself; in parentheses it is a reference.
    const key = typeof written === 'object' && written?.kind === 'name' && next !== '(' ? written.name : written
    if (!cursor.take(':')) cursor.expect('=', 'Missing key/value separator')
    entries.push({ key, line: cursor.line, value: readHclExpression(cursor) })
    if (!cursor.take(',') && !cursor.take('\n')) break
  }
  cursor.expect('}', 'Missing attribute separator')
  return { kind: 'object', entries }
}

function readFor(cursor: HclCursor, end: ']' | '}'): HclExpression {
  const head = readLoopHead(cursor)
  cursor.expect(':', "Invalid 'for' expression")
  const key = end === '}' ? readHclExpression(cursor) : undefined
  if (end === '}') cursor.expect('=>', "Invalid 'for' expression")
  const value = readHclExpression(cursor)
  const groups = end === '}' && cursor.take('...')
  const filter = cursor.keyword('if') ? readHclExpression(cursor) : undefined
  cursor.expect(end, "Invalid 'for' expression")
  return { ...head, key, value, groups, filter }
}

/** Reads `k, v in collection`. */
function readLoopHead(cursor: HclCursor): Omit<ForExpression, 'value'> {
  const first = cursor.name()
  const hasKey = cursor.take(',')
  const valueName = hasKey ? cursor.name() : first
  if (first === undefined || valueName === undefined || !cursor.keyword('in')) {
    throw cursor.fault("Invalid 'for' expression: expected one or two names, and then in")
  }
  return { kind: 'for', keyName: hasKey ? first : undefined, valueName, collection: readHclExpression(cursor) }
}
