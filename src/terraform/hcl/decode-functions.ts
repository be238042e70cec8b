import { createRequire } from 'node:module'
import { tryOrUndefined } from '../../base/errors.ts'
import { spendHclEvaluationSteps, VALUES_PER_STEP } from './evaluation-budget.ts'
import type { ParsedTextCache } from './parsed-text-cache.ts'
import { chargeScan, getCurrentScanBudget, SCAN_STEPS, type ScanBudget } from './scan-budget.ts'
import {
  asHclString,
  CatchableHclError,
  HclNotConstantError,
  type HclValue,
  jsonToHclValue,
  lazyHclValue,
} from './value.ts'

/** Evaluation is synchronous, so it cannot wait for `import()`. */
const yamlParser = lazyHclValue((): typeof import('./yaml-parser.ts') =>
  createRequire(import.meta.url)(import.meta.url.endsWith('.ts') ? './yaml-parser.ts' : './yaml-parser.js'),
)

/** The YAML parser blocks the process for about a second a megabyte. */
const MAX_YAML_LENGTH = 131_072
/** As in `[1,1,1]`. */
const MIN_CHARACTERS_PER_VALUE = 2
const YAML_REMEDY =
  'Correct the YAML. If init accepts it, rewrite what a YAML linter rejects, or skip the root with --exclude.'

const VALUES_WITH_MERGED_LIST = new WeakSet<object>()

/** Creates an error each time: the stack trace of a stored one would keep the first unit in memory. */
type DecodedValue = () => HclValue

interface TextFormat {
  readonly name: string
  readonly charactersPerStep: number
  /** `onCopy` is as for `parseYaml`. */
  decode(text: string, onCopy: (size: number) => void): DecodedValue
}

const JSON_FORMAT: TextFormat = { name: 'JSON', charactersPerStep: 64, decode: decodeJson }
const YAML_FORMAT: TextFormat = { name: 'YAML', charactersPerStep: 4, decode: decodeYaml }

interface DecodedText {
  readonly read: DecodedValue
  readonly steps: number
  /** The roots that were charged for `steps`. */
  readonly payers: WeakSet<ScanBudget>
}

/** `jsondecode` and `yamldecode`. With a cache, they decode each text once. */
export function createHclDecodeFunctions(cache?: ParsedTextCache) {
  return {
    jsondecode: (value?: HclValue) => decodeOnce(JSON_FORMAT, asHclString(value), cache),
    yamldecode(value?: HclValue) {
      const text = asHclString(value)
      if (text.length > MAX_YAML_LENGTH)
        throw new HclNotConstantError(`yamldecode() gets a text with more than ${MAX_YAML_LENGTH} characters`)
      return decodeOnce(YAML_FORMAT, text, cache)
    },
  }
}

/**
 * Call this for a result of `yamldecode` inside `try` or `can`. Elsewhere, a client that rejects the text fails, and
 * needs no source at all.
 * @throws HclNotConstantError
 */
export function assertAllClientsDecodeYaml(value: HclValue): void {
  if (!VALUES_WITH_MERGED_LIST.has(value as object)) return
  throw new HclNotConstantError(
    'try() or can() depends on YAML with a list after <<, which only newer clients accept',
    'In the YAML, write one << for each map, or call yamldecode() outside of try() and can().',
  )
}

/** Each root pays once for a text, also if another has decoded it, so that results do not depend on their order. */
function decodeOnce(format: TextFormat, text: string, cache: ParsedTextCache | undefined): HclValue {
  const known = cache?.get<DecodedText>(format.name, text)?.value
  const root = getCurrentScanBudget()
  const isPaid = root !== undefined && known?.payers.has(root)
  if (known !== undefined && !isPaid) spendHclEvaluationSteps(known.steps)
  const decoded = known ?? decodeAndStore(format, text, cache)
  if (root !== undefined) decoded.payers.add(root)
  return decoded.read()
}

function decodeAndStore(format: TextFormat, text: string, cache: ParsedTextCache | undefined): DecodedText {
  const parsingSteps = text.length / format.charactersPerStep
  spendHclEvaluationSteps(parsingSteps)
  chargeScan(text.length * SCAN_STEPS.decoded)
  let copies = 0
  // A few lines of aliases can describe billions of values.
  const read = format.decode(text, (size) => {
    copies += size
    spendHclEvaluationSteps(size / VALUES_PER_STEP)
  })
  const value = { read, steps: parsingSteps + copies / VALUES_PER_STEP, payers: new WeakSet<ScanBudget>() }
  cache?.set(format.name, text, { value, nodes: text.length / MIN_CHARACTERS_PER_VALUE + copies })
  return value
}

function decodeYaml(text: string, onCopy: (size: number) => void): DecodedValue {
  const { parseYaml, InvalidYamlError, YamlTooDeepError } = yamlParser()
  try {
    const parsed = parseYaml(text, onCopy)
    if (parsed === undefined) return rejectAsClientsDo('the YAML text has no document, or several')
    const read = convert(parsed.data)
    if (parsed.mergesList) VALUES_WITH_MERGED_LIST.add(read() as object)
    return read
  } catch (error) {
    if (error instanceof YamlTooDeepError) return rejectYaml(error.message)
    if (error instanceof InvalidYamlError) return rejectYaml('yamldecode() cannot parse its text')
    throw error
  }
}

function decodeJson(text: string): DecodedValue {
  const data: unknown = tryOrUndefined(() => JSON.parse(text))
  return data === undefined ? rejectAsClientsDo('the JSON text is invalid') : convert(data)
}

function convert(data: unknown): DecodedValue {
  const value = jsonToHclValue(data)
  return () => value
}

function rejectAsClientsDo(reason: string): DecodedValue {
  return () => {
    throw new CatchableHclError(reason)
  }
}

/** Clients have another parser, which may accept the text, so `try` must not hide this. */
function rejectYaml(reason: string): DecodedValue {
  return () => {
    throw new HclNotConstantError(reason, YAML_REMEDY)
  }
}
