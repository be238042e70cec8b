import type { UncoveredDependency, WarmCoverage } from '../../admin-api/jobs.ts'

/** Longer lists scroll the summary away. */
const MAX_ROOTS = 30
const MAX_GAPS = 50
const MAX_NOTED = 3

/**
 * Formats the root modules that `warm` found, and what it did not cover. Empty if there are neither. Long lists are
 * truncated only if `fullListCommand` is given.
 */
export function formatWarmCoverage(coverage: WarmCoverage | undefined, fullListCommand?: string): string {
  if (coverage === undefined) return ''
  const { roots, rootCount, notCovered, notCoveredCount, warnings = [], withoutRefCount = 0 } = coverage
  if (rootCount + notCoveredCount + warnings.length + withoutRefCount === 0) return ''
  const shownRoots = roots.slice(0, fullListCommand === undefined ? undefined : MAX_ROOTS)
  const lines = [
    ...(rootCount === 0 ? [] : [`roots: ${rootCount}`]),
    ...Array.from(
      Map.groupBy(shownRoots, ({ clients }) => clients.toSorted().join(' and ')),
      ([clients, group]) => `  for ${clients}: ${group.map(({ path }) => path).join(', ')}`,
    ),
    ...(rootCount > shownRoots.length ? [`  and ${rootCount - shownRoots.length} more`] : []),
    `not covered: ${notCoveredCount || 'nothing'}`,
    ...formatGaps(notCovered, notCoveredCount, fullListCommand),
    ...(warnings.length === 0 ? [] : ['warnings, which --strict ignores:']),
    ...formatGaps(warnings, warnings.length, fullListCommand),
    ...formatNotes(coverage, fullListCommand),
  ]
  return `${lines.join('\n')}\n`
}

function formatGaps(
  listed: readonly UncoveredDependency[],
  count: number,
  fullListCommand: string | undefined,
): string[] {
  const gaps = listed.slice(0, fullListCommand === undefined ? undefined : MAX_GAPS)
  return [
    ...gaps.flatMap(({ file, line, reason, remedy }) => [
      `  ${formatLocation(file, line)}${reason.replaceAll('\n', ' ')}`,
      `    ${remedy}`,
    ]),
    ...formatRest(count - gaps.length, fullListCommand),
  ]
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
