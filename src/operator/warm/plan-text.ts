import prettyBytes from 'pretty-bytes'
import { countUnavailablePlanItems, type WarmFailureKind } from '../../admin-api/job-failure.ts'
import type { WarmDryRunItem, WarmDryRunResponse } from '../../admin-api/warm.ts'
import { TextTable, type TextTableColumn } from '../../command-line/terminal/table.ts'
import { describeWaysToSucceed, formatWarmCoverage } from '../job/coverage-text.ts'
import { groupByCause } from '../job/failure-cause.ts'

const COLUMNS: readonly TextTableColumn<WarmDryRunItem>[] = [
  { title: 'OUTCOME', cell: formatOutcome },
  { title: 'SIZE', align: 'right', cell: ({ size }) => (size === undefined ? '?' : prettyBytes(size)) },
  { title: 'ITEM', cell: ({ item }) => item },
  { title: 'REASON', cell: ({ reason }) => reason ?? '' },
]

/** Formats the result of a dry run: a row for each item, the totals, and what is not covered. */
export function formatWarmPlan(plan: WarmDryRunResponse, failure: WarmFailureKind | undefined): string[] {
  const table = new TextTable(COLUMNS).format(shortenRepeatedReasons(plan.items))
  return [
    ...table,
    formatTotals(plan),
    ...formatWarmCoverage(plan.coverage),
    ...describeWaysToSucceed(failure, plan.coverage),
  ]
}

/** A job fetches a hidden item too, but clients cannot install it. */
function formatOutcome({ outcome, isHidden }: WarmDryRunItem): string {
  const label = outcome === 'held' ? 'cached' : outcome
  return isHidden ? `${label} (hidden)` : label
}

function shortenRepeatedReasons(items: readonly WarmDryRunItem[]): WarmDryRunItem[] {
  const groups = groupByCause(items.filter(({ reason }) => reason !== undefined))
  const shortened = new Map(
    groups.flatMap(([first, ...others]) => others.map((other) => [other, `same cause as ${first.item}`] as const)),
  )
  return items.map((item) => ({ ...item, reason: shortened.get(item) ?? item.reason }))
}

function formatTotals(plan: WarmDryRunResponse): string {
  const { items, bytes, unknownSizes } = plan
  const count = (expected: WarmDryRunItem['outcome']) => items.filter(({ outcome }) => outcome === expected).length
  const unavailable = countUnavailablePlanItems(plan)
  const sizes = [bytes > 0 ? prettyBytes(bytes) : '', unknownSizes > 0 ? `${unknownSizes} of unknown size` : '']
  const size = sizes.filter(Boolean).join(' and ')
  const sum = `to fetch: ${count('fetch')}${size === '' ? '' : ` (${size})`}, already cached: ${count('held')}`
  return `${sum}${unavailable === 0 ? '' : `, unavailable: ${unavailable}`}`
}
