import type { WarmFailureKind } from '../../admin-api/job-failure.ts'
import type { UncoveredDependency, WarmCoverage } from '../../admin-api/jobs.ts'
import { shellQuote } from '../../base/runtime/shell-quote.ts'
import { formatSameCause, groupByCause, limitCauses } from './failure-cause.ts'

/** Longer lists scroll the summary away. */
const MAX_ROOTS = 30
const MAX_NOTED = 3
const MAX_PATTERNS = 20

const ITEM_NAME = /^\w\S*\/\S+\//

interface CoverageTextOptions {
  /** Lists all that this text leaves out. Without it, nothing is left out. */
  readonly fullListCommand?: string
  /** Repeat a cause for each entry that has it. */
  readonly repeatsCauses?: boolean
  /** If everything is covered, format only the warnings and notes. */
  readonly isBrief?: boolean
}

/** Formats the root modules that `warm` found, and what it did not cover. Empty if there are neither. */
export function formatWarmCoverage(coverage: WarmCoverage | undefined, options: CoverageTextOptions = {}): string[] {
  if (coverage === undefined) return []
  const { roots, rootCount, notCovered, notCoveredCount, warnings = [], withoutRefCount = 0 } = coverage
  if (rootCount + notCoveredCount + warnings.length + withoutRefCount === 0) return []
  const { fullListCommand, isBrief } = options
  const remarks = [
    ...(warnings.length === 0 ? [] : ['warnings:']),
    ...formatGaps(warnings, warnings.length, options),
    ...formatNotes(coverage, fullListCommand),
  ]
  if (isBrief && notCoveredCount === 0) return remarks
  const shownRoots = roots.slice(0, fullListCommand === undefined ? undefined : MAX_ROOTS)
  return [
    ...(rootCount === 0 ? [] : [`roots: ${rootCount}`]),
    ...Array.from(
      Map.groupBy(shownRoots, ({ clients }) => clients.toSorted().join(' and ')),
      ([clients, group]) => `  for ${clients}: ${group.map(({ path }) => path).join(', ')}`,
    ),
    ...(rootCount > shownRoots.length ? [`  and ${rootCount - shownRoots.length} more`] : []),
    `not covered: ${notCoveredCount || 'nothing'}`,
    ...formatGaps(notCovered, notCoveredCount, options),
    ...remarks,
  ]
}

/** Names the options with which a failed warm would accept less, as far as they would help. */
export function describeWaysToSucceed(
  failure: WarmFailureKind | 'unfinished' | undefined,
  coverage: WarmCoverage | undefined,
): string[] {
  if (failure === undefined || failure === 'unfinished' || coverage === undefined) return []
  const isOnlyOutage = failure === 'coverage' && coverage.uncheckedCount === coverage.notCoveredCount
  if (isOnlyOutage) return ['All items are cached, so a pin set stays complete. Warm again after the outage.']
  const root = findRootToExclude(coverage)
  return [
    ...(root === undefined ? [] : [`To skip a root, exclude it, as in --exclude ${shellQuote(`./${root}`)}`]),
    ...(failure === 'coverage' ? ['To accept a partial result, add --no-strict. A pin set then only grows.'] : []),
  ]
}

/** The innermost root of the first gap that is in one, unless excluding it would leave no root. */
function findRootToExclude({ roots, notCovered }: WarmCoverage): string | undefined {
  const isIn = (path: string, directory: string) => `${path}/`.startsWith(`${directory}/`)
  const paths = roots.map(({ path }) => path).sort()
  return notCovered
    .map(({ file }) => paths.findLast((root) => isIn(file, root)))
    .find((root) => root !== undefined && root !== '.' && paths.some((path) => !isIn(path, root)))
}

function formatGaps(
  listed: readonly UncoveredDependency[],
  count: number,
  { fullListCommand, repeatsCauses }: CoverageTextOptions,
): string[] {
  const groups = repeatsCauses ? listed.map((gap) => [gap] as const) : groupByCause(listed)
  const shown = fullListCommand === undefined ? groups : limitCauses(groups)
  return [
    ...shown.flatMap(([first, ...others]) => [
      `  ${formatLocation(first.file, first.line)}${first.reason}`,
      `    ${first.remedy}`,
      ...formatSameCause(others.map(nameGap), fullListCommand),
      ...formatAllowMissing([first, ...others]),
    ]),
    ...formatRest(count - shown.flat().length, fullListCommand),
  ]
}

/** The options that accept the entries of one cause. They end the line, so that they are easy to copy. */
function formatAllowMissing(entries: readonly UncoveredDependency[]): string[] {
  const patterns = [...new Set(entries.flatMap(({ allowMissing }) => allowMissing ?? []))]
  if (patterns.length === 0) return []
  const options = patterns.slice(0, MAX_PATTERNS).map((pattern) => `--allow-missing ${shellQuote(pattern)}`)
  const subject = patterns.length > MAX_PATTERNS ? `the first ${MAX_PATTERNS} (or use * for any text)` : 'this'
  return [`    To accept ${subject}, add ${options.join(' ')}`]
}

/** Where a gap is, and the item that its reason begins with. */
function nameGap({ file, line, reason }: UncoveredDependency): string {
  const [subject = ''] = reason.split(': ')
  const isAboutItem = file === '' || ITEM_NAME.test(subject)
  return `${formatLocation(file, line)}${isAboutItem ? subject : ''}`.replace(/: $/, '')
}

/** Empty for an item that the request names, and for the job as a whole. */
function formatLocation(file: string, line: number | undefined): string {
  if (line !== undefined) return `${file || '.'}:${line}: `
  return file && `${file}: `
}

function formatNotes(
  { withoutRef = [], withoutRefCount = 0, casSources = [], casSourceCount = 0 }: WarmCoverage,
  fullListCommand: string | undefined,
): string[] {
  const format = (note: string, listed: readonly string[], count: number) => {
    if (count === 0) return []
    const shown = listed.slice(0, fullListCommand === undefined ? undefined : MAX_NOTED)
    return [`note: ${note}:`, ...shown.map((each) => `  ${each}`), ...formatRest(count - shown.length, fullListCommand)]
  }
  return [
    ...format(
      'beside a sidecar, init queries the git host for a source without a ref. Add a ref, or use gitconfig-all',
      withoutRef.map(({ file, line, source }) => `${file}:${line}: ${source}`),
      withoutRefCount,
    ),
    ...format(
      'beside a sidecar in an air gap, a stack with update_source_with_cas fails unless you use gitconfig-all',
      casSources.map(({ file, line }) => `${file}:${line}`),
      casSourceCount,
    ),
  ]
}

function formatRest(count: number, fullListCommand: string | undefined): string[] {
  return count > 0 ? [`  and ${count} more${fullListCommand ? `: ${fullListCommand}` : ''}`] : []
}
