import type { TransferGap } from '../../../admin-api/transfer.ts'
import type { View } from '../../mirror/view.ts'
import type { Wanted } from '../wanted/wanted.ts'
import type { CachedNeedsParts } from './cached-needs.ts'
import type { Finding } from './compare-needs.ts'

/** What a transfer changes for clients. */
export interface TransferReport {
  /** Sentences, such as one for each branch that moves. */
  readonly changes: string[]
  readonly gaps: TransferGap[]
}

export interface TransferReportParts extends CachedNeedsParts {
  readonly wanted: Pick<Wanted, 'add' | 'list'>
  /** What clients see under the current global policy. */
  readonly clientView: () => View | undefined
}

/** Also adds the missing items to the wanted list, attributed to `caller`. */
export function reportFindings(
  findings: readonly Finding[],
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
export function joinReports(reports: readonly TransferReport[]): TransferReport {
  return {
    changes: [...new Set(reports.flatMap(({ changes }) => changes))],
    gaps: [...new Map(reports.flatMap(({ gaps }) => gaps).map((gap) => [gap.reason, gap])).values()],
  }
}
