import type { Coverage } from '../../admin-api/jobs.ts'

/** Longer lists scroll the summary away. */
const MOST_ROOTS = 30
const MOST_GAPS = 50

/**
 * The roots that warming found and what it did not cover, for people. Empty if there is nothing to say. `more` is the
 * command that shows the whole list; without it, all entries are shown.
 */
export function formatCoverage(coverage: Coverage | undefined, more?: string): string {
  if (coverage === undefined || coverage.rootCount + coverage.notCoveredCount === 0) return ''
  const { roots, rootCount, notCovered, notCoveredCount } = coverage
  const shownRoots = roots.slice(0, more === undefined ? undefined : MOST_ROOTS)
  const gaps = notCovered.slice(0, more === undefined ? undefined : MOST_GAPS)
  const lines = [
    ...(rootCount === 0 ? [] : [`roots: ${rootCount}`]),
    ...Array.from(
      Map.groupBy(shownRoots, ({ clients }) => clients.toSorted().join(' and ')),
      ([clients, alike]) => `  for ${clients}: ${alike.map(({ path }) => path).join(', ')}`,
    ),
    ...(rootCount > shownRoots.length ? [`  and ${rootCount - shownRoots.length} more`] : []),
    `not covered: ${notCoveredCount || 'nothing'}`,
    ...gaps.flatMap(({ file, line, reason, remedy }) => [
      `  ${file || '.'}${line === undefined ? '' : `:${line}`}: ${reason.replaceAll('\n', ' ')}`,
      `    ${remedy}`,
    ]),
    ...(notCoveredCount > gaps.length ? [`  and ${notCoveredCount - gaps.length} more${more ? `: ${more}` : ''}`] : []),
  ]
  return `${lines.join('\n')}\n`
}
