import type { TransferGap } from '../../../admin-api/transfer.ts'
import type { CallerView } from '../../mirror/view.ts'
import type { WantedListTracker } from '../wanted/wanted.ts'
import type { CachedRequirementsReaderParts } from './cached-requirements.ts'
import type { TransferFinding } from './compare-requirements.ts'

/** What an export changes for the clients of the mirror that imports it. */
export interface TransferReport {
  /** Sentences, such as one for each branch that moves. */
  readonly changes: string[]
  readonly gaps: TransferGap[]
}

export interface TransferReportParts extends CachedRequirementsReaderParts {
  readonly wanted: Pick<WantedListTracker, 'add' | 'list'>
  /** What clients see under the current global policy. */
  readonly clientView: () => CallerView | undefined
}

/** Also adds the missing items to the wanted list, attributed to `caller`. */
export function reportTransferFindings(
  findings: readonly TransferFinding[],
  caller: 'export' | 'import',
  { wanted, clientView, view }: TransferReportParts,
): TransferReport {
  const report: TransferReport = { changes: [], gaps: [] }
  for (const { kind, reason, missing } of findings) {
    const line = missing && wanted.add(clientView() ?? view, { ...missing, caller, project: '' })
    if (kind === 'notice') report.changes.push(reason)
    else report.gaps.push({ reason, wanted: line })
  }
  return report
}

/** Leaves out repeated sentences. */
export function mergeTransferReports(reports: readonly TransferReport[]): TransferReport {
  return {
    changes: [...new Set(reports.flatMap(({ changes }) => changes))],
    gaps: [...new Map(reports.flatMap(({ gaps }) => gaps).map((gap) => [gap.reason, gap])).values()],
  }
}
