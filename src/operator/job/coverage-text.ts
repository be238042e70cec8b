import type { Coverage, NotCovered } from '../../admin-api/jobs.ts'

/** Longer lists scroll the summary away. */
const MOST_ROOTS = 30
const MOST_GAPS = 50

/**
 * The roots that warming found and what it did not cover, for people. Empty if there is nothing to say. `more` is the
 * command that shows the whole list; without it, all entries are shown.
 */
export function formatCoverage(coverage: Coverage | undefined, more?: string): string {
  if (coverage === undefined || coverage.rootCount + coverage.notCoveredCount === 0) return ''
  const { roots, rootCount, notCovered, notCoveredCount, warnings = [] } = coverage
  const shownRoots = roots.slice(0, more === undefined ? undefined : MOST_ROOTS)
  const lines = [
    ...(rootCount === 0 ? [] : [`roots: ${rootCount}`]),
    ...Array.from(
      Map.groupBy(shownRoots, ({ clients }) => clients.toSorted().join(' and ')),
      ([clients, alike]) => `  for ${clients}: ${alike.map(({ path }) => path).join(', ')}`,
    ),
    ...(rootCount > shownRoots.length ? [`  and ${rootCount - shownRoots.length} more`] : []),
    `not covered: ${notCoveredCount || 'nothing'}`,
    ...formatGaps(notCovered, notCoveredCount, more),
    ...(warnings.length === 0 ? [] : ['warnings about what is probably not needed, which --strict ignores:']),
    ...formatGaps(warnings, warnings.length, more),
  ]
  return `${lines.join('\n')}\n`
}

function formatGaps(listed: readonly NotCovered[], count: number, more: string | undefined): string[] {
  const gaps = listed.slice(0, more === undefined ? undefined : MOST_GAPS)
  return [
    ...gaps.flatMap(({ file, line, reason, remedy }) => [
      `  ${file || '.'}${line === undefined ? '' : `:${line}`}: ${reason.replaceAll('\n', ' ')}`,
      `    ${remedy}`,
    ]),
    ...(count > gaps.length ? [`  and ${count - gaps.length} more${more ? `: ${more}` : ''}`] : []),
  ]
}
