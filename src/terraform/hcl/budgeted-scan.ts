import type { RequirementLocation, RequirementScan, RequirementScanProblem } from './requirement-scan.ts'
import { ScanBudgetExceededError } from './scan-budget.ts'
import type { SourceDirectory } from './source-tree.ts'

/**
 * Runs a scan that begins at `start`, or continues there with a fetched module. If the root exceeds its budget, the
 * scan ends with a problem.
 */
export async function scanWithinBudget(
  start: SourceDirectory,
  scan: RequirementScan,
  work: () => Promise<unknown>,
): Promise<void> {
  const { budget, requirements } = scan
  // Only the outermost caller reports it, because an inner one may discard its problems.
  if (budget.isCurrent) return void (await work())
  budget.root ??= start.tree.describe(start.path) || '.'
  budget.notePause()
  try {
    await budget.run(work)
  } catch (error) {
    if (!(error instanceof ScanBudgetExceededError)) throw error
    requirements.problems.push(describeExceededBudget(scan))
  }
}

export function describeExceededBudget({
  budget,
  optional,
  isExtra,
}: RequirementScan): RequirementScanProblem & RequirementLocation {
  const { root = '.', position } = budget
  const { file, line } = position ?? { file: root, line: 1 }
  const location = { file, line, optional, ...(isExtra && { isExtra }) }
  const otherwise = 'or add what it needs to the command by name and skip it with --exclude.'
  if (budget.exceededLimit === 'betweenPauses') {
    const reason = `reading stopped here, because the root "${root}" decodes or computes too much at once, such as several megabytes of JSON`
    return {
      ...location,
      kind: 'unknown',
      reason,
      remedy: `Take its sources and versions from smaller files, ${otherwise}`,
    }
  }
  const reason = `reading stopped here, because the root "${root}" takes more work to read than about 30,000 module calls`
  return { ...location, kind: 'unknown', reason, remedy: `Split the root, ${otherwise}` }
}
