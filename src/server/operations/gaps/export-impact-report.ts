import type { ExportDependencyGap } from '../../../admin-api/transfer.ts'
import { formatPinSets } from '../../cache/pins/pinned-set.ts'
import type { CallerAccessView } from '../../mirror/view.ts'
import type { WantedListTracker } from '../wanted/wanted.ts'
import type { CachedRequirementsReaderParts } from './cached-requirements.ts'
import type { ExportImpactFinding } from './compare-requirements.ts'

/** What an export changes for the clients of the mirror that imports it. */
export interface ExportImpactReport {
  /** Sentences, such as one for each branch that moves. */
  readonly changes: string[]
  readonly gaps: ExportDependencyGap[]
}

export interface ExportImpactReportParts extends CachedRequirementsReaderParts {
  readonly wanted: Pick<WantedListTracker, 'add' | 'list'>
  /** What clients see under the current global policy. */
  readonly clientView: () => CallerAccessView | undefined
}

/** Also adds the missing items to the wanted list, attributed to `caller`. */
export function buildExportImpactReport(
  findings: readonly ExportImpactFinding[],
  caller: 'export' | 'import',
  { wanted, clientView, view }: ExportImpactReportParts,
): ExportImpactReport {
  const report: ExportImpactReport = { changes: [], gaps: [] }
  for (const { kind, reason, missing, sets = [] } of findings) {
    const line = missing && wanted.add(clientView() ?? view, { ...missing, caller, project: '' })
    const owners = sets.length === 0 ? '' : ` (for ${formatPinSets([...new Set(sets)].sort())})`
    if (kind === 'notice') report.changes.push(reason)
    else report.gaps.push({ reason: reason + owners, wanted: line })
  }
  return report
}

/** Leaves out repeated sentences. */
export function mergeExportImpactReports(reports: readonly ExportImpactReport[]): ExportImpactReport {
  return {
    changes: [...new Set(reports.flatMap(({ changes }) => changes))],
    gaps: [...new Map(reports.flatMap(({ gaps }) => gaps).map((gap) => [gap.reason, gap])).values()],
  }
}
