import type { Command } from 'commander'
import prettyBytes from 'pretty-bytes'
import { type FleetStatistics, Statistics } from '../../admin-api/stock.ts'
import { formatAge } from '../../command-line/terminal/age.ts'
import { formatFacts } from '../../command-line/terminal/facts.ts'
import { print, printJson } from '../../command-line/terminal/output.ts'
import { Table } from '../../command-line/terminal/table.ts'
import { type AdminOptions, addAdminOptions, openAdminClient } from '../api/options.ts'
import { type FleetOption, fleetOption, scopeOf } from './fleet-option.ts'

const EXAMPLES = ['terramirror stats', 'terramirror stats --json | jq .hitRatio']

/** `terramirror stats`: what the mirror has saved, how full it is, what is used most. */
export function defineStats(command: Command): void {
  addAdminOptions(command.addOption(fleetOption()), EXAMPLES).action(async (options: AdminOptions & FleetOption) => {
    const client = await openAdminClient(command, options)
    const statistics = await client.request({ path: ['stats'], query: { scope: scopeOf(options) }, schema: Statistics })
    await (options.json
      ? printJson(statistics)
      : print(statistics.fleet ? formatFleet(statistics.fleet) : formatStatistics(statistics)))
  })
}

function formatStatistics(statistics: Statistics): string {
  const { mode, startedAt, packages, modules, disk, answers, hitRatio, evictions, quarantine, top } = statistics
  const outcomes = Object.entries(answers).map(([outcome, count]) => `${count} ${outcome}`)
  const cached = (kind: Statistics['packages']) =>
    `${kind.count ?? 'not counted yet'}${kind.bytes === null ? '' : `, ${prettyBytes(kind.bytes)}`}`
  const facts = formatFacts([
    [
      'replica',
      statistics.replica && `${statistics.replica}; all figures are for this replica, not for the fleet (see --fleet)`,
    ],
    ['mode', mode],
    ['started', `${startedAt} (${formatAge(startedAt)})`],
    ['last reload', statistics.reload && formatReload(statistics.reload)],
    ['needs restart', statistics.reload?.needsRestart],
    ['packages', cached(packages)],
    ['modules', cached(modules)],
    ['repositories', statistics.repositories && cached(statistics.repositories)],
    ['disk', formatDisk(disk)],
    ['responses', outcomes.length === 0 ? 'none yet' : outcomes.join(', ')],
    ['hit ratio', hitRatio === null ? undefined : `${(100 * hitRatio).toFixed(1)} %`],
    ['sent to clients', prettyBytes(statistics.sentBytes)],
    ['received', `${prettyBytes(statistics.receivedBytes)} from origins`],
    ['saved', `${prettyBytes(statistics.savedBytes)} that origins did not have to send`],
    ['prefetched', statistics.prefetch && formatPrefetch(statistics.prefetch)],
    ['evicted', `${evictions.items} items, ${prettyBytes(evictions.bytes)}`],
    ['quarantine', `${quarantine.files} files, ${prettyBytes(quarantine.bytes)}`],
  ])
  return withTop(facts, top)
}

function formatFleet({ indexedAt, maxSize, top, ...totals }: FleetStatistics): string {
  const bytes = Object.values(totals).reduce((sum, total) => sum + total.bytes, 0)
  const facts = formatFacts([
    ['bucket', `${prettyBytes(bytes)} ${maxSize === null ? '(no limit set)' : `of ${prettyBytes(maxSize)}`}`],
    ['listed', `${indexedAt} (${formatAge(indexedAt)})`],
    ...Object.entries(totals).map(([kind, total]) => [kind, `${total.count}, ${prettyBytes(total.bytes)}`] as const),
  ])
  return withTop(facts, top)
}

function withTop(facts: string, top: Statistics['top']): string {
  const table = new Table<Statistics['top'][number]>([
    { title: 'HITS', align: 'right', cell: ({ hits }) => String(hits) },
    { title: 'LAST USED', cell: ({ lastUsedAt }) => formatAge(lastUsedAt) },
    { title: 'MOST USED', cell: ({ item }) => item },
  ])
  return top.length === 0 ? facts : `${facts}\n${table.format(top)}`
}

function formatReload({ at, error }: NonNullable<Statistics['reload']>): string[] {
  if (error === null) return [`applied ${formatAge(at)}`]
  return [`REJECTED ${formatAge(at)}; the previous configuration stays in use`, ...error.split('\n')]
}

function formatPrefetch({ fetched, used, unusedBytes }: NonNullable<Statistics['prefetch']>): string {
  return `${fetched} items, ${used} of them used afterwards; ${prettyBytes(unusedBytes)} not used yet`
}

function formatDisk({ used, reserved, maxSize, free, minFree }: Statistics['disk']): string[] {
  const limit = maxSize === null ? '(no limit set)' : `of ${prettyBytes(maxSize)}`
  const least = minFree === null ? '' : `, ${prettyBytes(minFree)} of it to be kept free`
  return [
    used === null ? 'usage not measured yet' : `${prettyBytes(used)} used ${limit}`,
    ...(reserved === 0 ? [] : [`${prettyBytes(reserved)} reserved for downloads in progress`]),
    `${prettyBytes(free)} free on the disk${least}`,
  ]
}
