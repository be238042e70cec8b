import { readHclExpression, readHclQuotedString } from './expression-syntax.ts'
import type { HclAttribute, HclBlock, HclBody } from './hcl-body.ts'
import { HclCursor } from './hcl-cursor.ts'
import { HclFileError, parseHclWithinLimits } from './hcl-file-error.ts'

/**
 * Parses the native syntax of HCL (`.tf`, `.hcl`, lock files) in linear time.
 * @throws HclFileError with the line at which clients stop; also for a text that is too large or nested too deeply
 */
export function parseHcl(text: string): HclBody {
  return parseHclWithinLimits(text, () => readBody(new HclCursor(text.replace(/^\ufeff/, ''))))
}

/** Reads to the end of the text, or to the closing brace of the block that begins at `blockLine`. */
function readBody(cursor: HclCursor, blockLine?: number): HclBody {
  const attributes = new Map<string, HclAttribute>()
  const blocks: HclBlock[] = []
  while (cursor.peek(true) !== '') {
    if (blockLine !== undefined && cursor.take('}')) return { attributes, blocks }
    const { line } = cursor
    const name = cursor.name()
    if (name === undefined) throw cursor.fault('Argument or block definition required: this is neither')
    const isArgument = cursor.take('=')
    if (!isArgument) blocks.push(readBlock(cursor, name, line))
    else if (!attributes.has(name)) attributes.set(name, readAttribute(cursor))
    else throw cursor.fault(`Attribute redefined: ${name} was already set in this block`)
    const next = cursor.peek()
    if (next !== '\n' && next !== '') {
      throw cursor.fault(
        `Missing newline after ${isArgument ? 'argument' : 'block definition'}: the line must end here`,
      )
    }
  }
  if (blockLine === undefined) return { attributes, blocks }
  throw new HclFileError('Unclosed configuration block: there is no closing brace for it', blockLine)
}

function readAttribute(cursor: HclCursor): HclAttribute {
  const { line } = cursor
  return { value: readHclExpression(cursor), line, nameLine: line }
}

function readBlock(cursor: HclCursor, type: string, line: number): HclBlock {
  const labels: string[] = []
  while (!cursor.take('{')) {
    const label = cursor.take('"') ? readHclQuotedString(cursor) : cursor.name()
    if (typeof label === 'string') labels.push(label)
    else if (label !== undefined) throw cursor.fault('Invalid string literal: a label cannot be evaluated')
    else if (labels.length === 0) throw cursor.fault('Argument or block definition required: this is neither')
    else throw cursor.fault('Invalid block definition: the opening brace must be on the same line')
  }
  const name = cursor.name()
  if (name === undefined) return { type, labels, line, body: readBody(cursor, line) }
  cursor.expect('=', 'Argument definition required')
  const attributes = new Map([[name, readAttribute(cursor)]])
  cursor.expect('}', 'Invalid single-argument block definition')
  return { type, labels, line, body: { attributes, blocks: [] } }
}
