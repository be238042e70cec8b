import { type HclBody, type HclExpression, isExpressionKind } from './hcl-body.ts'
import { createRequirementLocation, type RequirementScan, type RequirementScanProblem } from './requirement-scan.ts'
import type { SourceDirectory } from './source-tree.ts'

/** The known top-level names, by the kind of file. Either their source is followed, or it is a setting. */
export const KNOWN_BLOCK_TYPES = {
  module:
    /^(?:terraform|language|provider|variable|locals|output|module|symbols|resource|data|ephemeral|action|moved|removed|import|check)$/,
  symbols: /^(?:language|symbols|values|typedef|function)$/,
  test: /^(?:test|run|variables?|provider|mock_provider|override_(?:resource|data|module))$/,
  stack: /^(?:required_providers|provider|variable|locals|output|component|stack|removed)$/,
} as const

/** No block of any client has more. */
const MAX_LABELS = 2

export const UNFOLLOWED_SOURCE_REMEDY =
  'If a client downloads that source, warm it by name, or make it reachable for clients yourself.'

/** A warning for each top-level block that a newer client may download something for. */
export function findUnknownBlocksWithSource(
  body: HclBody,
  kind: keyof typeof KNOWN_BLOCK_TYPES,
): Omit<RequirementScanProblem, 'file'>[] {
  return listBlocksWithSource(body, (type) => !KNOWN_BLOCK_TYPES[kind].test(type)).map(({ type, line }) => ({
    line,
    kind: 'unknown',
    isWarning: true,
    reason: `the source of the ${JSON.stringify(type)} block is not followed, because this mirror does not know that block`,
    remedy: UNFOLLOWED_SOURCE_REMEDY,
  }))
}

/** The top-level blocks of the selected types that have a `source`. */
export function listBlocksWithSource(
  { attributes, blocks }: HclBody,
  isSelected: (type: string) => boolean,
): { readonly type: string; readonly line: number }[] {
  const native = blocks.filter(({ type, body }) => body.attributes.has('source') && isSelected(type))
  // In the JSON syntax, a block of an unknown type looks like an argument.
  const json = [...attributes].filter(([type, { value }]) => isSelected(type) && hasSource(value))
  return [...native, ...json.map(([type, { line }]) => ({ type, line }))]
}

/** Adds the warnings of `findUnknownBlocksWithSource` for the file at `path`. */
export function warnOfUnknownBlocks(
  { body, ...file }: SourceDirectory & { readonly body: HclBody },
  kind: keyof typeof KNOWN_BLOCK_TYPES,
  scan: RequirementScan,
): void {
  for (const warning of findUnknownBlocksWithSource(body, kind))
    scan.requirements.problems.push({ ...warning, ...createRequirementLocation(file, warning.line, scan) })
}

function hasSource(value: HclExpression, labels = MAX_LABELS): boolean {
  if (isExpressionKind(value, 'list')) return value.items.some((item) => hasSource(item.value, labels))
  if (!isExpressionKind(value, 'object')) return false
  return value.entries.some((entry) => entry.key === 'source' || (labels > 0 && hasSource(entry.value, labels - 1)))
}
