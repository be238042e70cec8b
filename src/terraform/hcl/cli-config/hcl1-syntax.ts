import { HclFileError, MAX_HCL_FILE_LENGTH } from '../hcl-file-error.ts'
import { Hcl1Scanner, type Hcl1Token } from './hcl1-scanner.ts'
import type { Hcl1Item, Hcl1List, Hcl1Literal, Hcl1Object, Hcl1Value } from './hcl1-tree.ts'

export interface Hcl1File {
  readonly root: Hcl1Object
  readonly isJson: boolean
  /** Where clients silently stop reading JSON: they ignore what follows. */
  readonly end: HclFileError | undefined
}

/**
 * Reads the configuration of a client (`.terraformrc`, `.tofurc`) as the client does: as HCL 1, or as JSON if it begins
 * with a brace. The client's parser tolerates many faults, and this one tolerates the same.
 * @throws HclFileError with the line at which clients stop
 */
export function parseHcl1(text: string): Hcl1File {
  if (text.length > MAX_HCL_FILE_LENGTH) throw new HclFileError(`it has more than ${MAX_HCL_FILE_LENGTH} characters`)
  const isJson = /^\s*\{/.test(text) && !text.startsWith('\ufeff')
  const scanner = new Hcl1Scanner(text.replaceAll('\r\n', '\n'), { isJson })
  try {
    const reader = isJson ? new JsonReader(scanner) : new NativeReader(scanner)
    const root = reader.read()
    if (scanner.fault !== undefined) throw scanner.fault
    return { root: isJson ? flattenJson(root) : root, isJson, end: reader.end }
  } catch (error) {
    if (error instanceof RangeError) throw new HclFileError('it is nested too deeply')
    throw scanner.fault ?? error
  }
}

/** The text ended early. That alone is not an error: clients use what they have read. */
class EndOfText extends Error {}

abstract class TokenReader {
  end: HclFileError | undefined
  readonly #scanner: Hcl1Scanner
  /** The last token that was read or peeked. */
  protected token: Hcl1Token = { kind: 'illegal', text: '', line: 1 }
  #isPeeked = false

  constructor(scanner: Hcl1Scanner) {
    this.#scanner = scanner
  }

  protected next(): Hcl1Token {
    if (!this.#isPeeked) this.token = this.#scanner.next()
    this.#isPeeked = false
    return this.token
  }

  protected peek(): Hcl1Token {
    this.next()
    this.#isPeeked = true
    return this.token
  }

  /** The opening brace has been read. */
  protected abstract readObject(): Hcl1Object

  /** The opening bracket has been read. */
  protected abstract readList(): Hcl1List

  protected readValue(expected: string): Hcl1Value {
    const { kind } = this.next()
    if (kind === 'end') throw new EndOfText()
    if (kind === '{') return this.readObject()
    if (kind === '[') return this.readList()
    const literal = this.literal()
    if (literal === undefined) throw this.unexpected(expected)
    return literal
  }

  protected literal(): Hcl1Literal | undefined {
    const { kind, text, line } = this.token
    if (kind === 'heredoc' || kind === 'null') return { kind: 'text', text, line }
    return kind === 'text' || kind === 'integer' || kind === 'float' || kind === 'boolean'
      ? { kind, text, line }
      : undefined
  }

  protected unexpected(expected: string): HclFileError {
    const { kind, text, line } = this.token
    const found = kind === 'end' ? 'the end of the file' : JSON.stringify(text.slice(0, 40))
    return new HclFileError(`expected ${expected}, found ${found}`, line)
  }
}

class NativeReader extends TokenReader {
  read(): Hcl1Object {
    const items: Hcl1Item[] = []
    this.#readItems(items)
    return { kind: 'object', items, line: 1 }
  }

  #readItems(items: Hcl1Item[], isAtEnd = () => false): void {
    try {
      while (!isAtEnd()) {
        items.push(this.#readItem())
        if (this.peek().kind === ',') this.next()
      }
    } catch (error) {
      if (!(error instanceof EndOfText)) throw error
    }
  }

  #readItem(): Hcl1Item {
    const keys: string[] = []
    const { line } = this.peek()
    while (['name', 'text'].includes(this.next().kind)) keys.push(this.token.text)
    const isAssigned = this.token.kind === '='
    if (this.token.kind === 'end' && keys.length === 0) throw new EndOfText()
    if (keys.length === 0) throw this.unexpected('a name')
    if (isAssigned && keys.length > 1) throw this.unexpected('an opening brace')
    if (isAssigned) return { keys, line, isAssigned, value: this.readValue('a quoted string or another value') }
    if (this.token.kind === '{') return { keys, line, isAssigned, value: this.readObject() }
    const fault = this.unexpected('= or an opening brace')
    // Otherwise, the enclosing object would treat this brace as its own and ignore the error.
    if (this.token.kind === '}') this.token = { ...this.token, kind: 'end' }
    throw fault
  }

  protected readObject(): Hcl1Object {
    const { line } = this.token
    const items: Hcl1Item[] = []
    try {
      this.#readItems(items, () => this.peek().kind === '}')
    } catch (error) {
      // Clients ignore a missing value before a closing brace, and then expect another brace.
      if (this.token.kind !== '}') throw error
    }
    if (this.next().kind === '}') return { kind: 'object', items, line }
    throw this.unexpected(`a closing brace for the block of line ${line}`)
  }

  protected readList(): Hcl1List {
    const { line } = this.token
    const values: Hcl1Value[] = []
    for (let needsComma = false; ; ) {
      const { kind } = this.next()
      if (kind === ']') return { kind: 'list', values, line }
      if (kind === ',') {
        needsComma = false
        continue
      }
      if (needsComma) throw this.unexpected('a comma or the end of the list')
      const value = this.#readListItem()
      if (value === undefined) throw this.unexpected('a list item')
      values.push(value)
      needsComma = kind !== '['
    }
  }

  /** Reads the value that starts at the current token. Undefined if no value starts there. */
  #readListItem(): Hcl1Value | undefined {
    if (this.token.kind === '{') return this.readObject()
    if (this.token.kind === '[') return this.readList()
    return this.literal()
  }
}

class JsonReader extends TokenReader {
  read(): Hcl1Object {
    this.next()
    return this.readObject()
  }

  protected readObject(): Hcl1Object {
    const { line } = this.token
    const items: Hcl1Item[] = []
    try {
      do items.push(this.#readMember())
      while (this.next().kind === ',')
      if (this.token.kind !== '}') this.end ??= this.unexpected('a comma or a closing brace')
    } catch (error) {
      // This tolerates a trailing comma.
      if (!(error instanceof EndOfText) && this.token.kind !== '}') throw error
    }
    return { kind: 'object', items, line }
  }

  #readMember(): Hcl1Item {
    const keys: string[] = []
    const { line } = this.peek()
    while (this.next().kind === 'text') keys.push(this.token.text)
    if (this.token.kind === 'end') throw new EndOfText()
    if (this.token.kind !== ':' || keys.length === 0) throw this.unexpected('a name in quotes and a colon')
    return { keys, line, isAssigned: true, value: this.readValue('a value') }
  }

  protected readList(): Hcl1List {
    const { line } = this.token
    const values: Hcl1Value[] = []
    for (;;) {
      const { kind } = this.next()
      if (kind === ']') return { kind: 'list', values, line }
      // Booleans and nested lists are skipped.
      if (kind === ',' || kind === 'boolean' || kind === '[') continue
      const value = kind === '{' ? this.readObject() : this.literal()
      if (value === undefined || kind === 'null') throw this.unexpected('a list item')
      values.push(value)
    }
  }
}

/**
 * Converts members of JSON objects to blocks, as clients do. A list of objects becomes one item per object. An object
 * that contains only objects becomes one item per inner object, with both names as its keys.
 */
function flattenJson({ items, ...rest }: Hcl1Object): Hcl1Object {
  return { ...rest, items: items.flatMap(flattenItem).map(flattenInside) }
}

function flattenItem(item: Hcl1Item): Hcl1Item[] {
  const { value, keys } = item
  if (value.kind === 'list' && value.values.length > 0 && value.values.every(isObject)) {
    return value.values.flatMap((each) => flattenItem({ ...item, value: each }))
  }
  if (isObject(value) && value.items.length > 0 && value.items.every((each) => isObject(each.value))) {
    return value.items.flatMap((each) => flattenItem({ ...each, keys: [...keys, ...each.keys] }))
  }
  return [item]
}

function flattenInside(item: Hcl1Item): Hcl1Item {
  return { ...item, value: flattenValue(item.value) }
}

function flattenValue(value: Hcl1Value): Hcl1Value {
  if (isObject(value)) return flattenJson(value)
  return value.kind === 'list' ? { ...value, values: value.values.map(flattenValue) } : value
}

function isObject(value: Hcl1Value): value is Hcl1Object {
  return value.kind === 'object'
}
