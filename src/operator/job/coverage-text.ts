import type { UncoveredDependency, WarmCoverage } from '../../admin-api/jobs.ts'

/** Longer lists scroll the summary away. */
const MAX_ROOTS = 30
const MAX_GAPS = 50

/**
 * Formats the root modules that `warm` found, and what it did not cover. Empty if there are neither. Long lists are
 * truncated only if `fullListCommand` is given.
 */
export function formatWarmCoverage(coverage: WarmCoverage | undefined, fullListCommand?: string): string {
  if (coverage === undefined) return ''
  const { roots, rootCount, notCovered, notCoveredCount, warnings = [] } = coverage
  if (rootCount + notCoveredCount + warnings.length === 0) return ''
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
    ...(warnings.length === 0 ? [] : ['warnings about what is probably not needed, which --strict ignores:']),
    ...formatGaps(warnings, warnings.length, fullListCommand),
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
      `  ${file || '.'}${line === undefined ? '' : `:${line}`}: ${reason.replaceAll('\n', ' ')}`,
      `    ${remedy}`,
    ]),
    ...(count > gaps.length
      ? [`  and ${count - gaps.length} more${fullListCommand ? `: ${fullListCommand}` : ''}`]
      : []),
  ]
}
