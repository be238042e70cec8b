import { type Command, InvalidArgumentError, Option } from 'commander'
import {
  AUDIT_RESULTS,
  type AuditCoverage,
  type AuditLogLine,
  AuditPage,
  AuditQuery,
  listAuditLogCaveats,
  truncateAuditVersions,
} from '../../admin-api/audit.ts'
import { listFirst } from '../../base/list-first.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import type { TextTableColumn } from '../../command-line/terminal/table.ts'
import { parseDuration } from '../../config/units.ts'
import { type AdminCommandOptions, addAdminOptions, createAdminClient } from '../api/options.ts'
import { printPaginatedList } from '../paginated-list.ts'

const EXAMPLES = [
  'terramirror audit --since 7d                               the changes of the last week',
  'terramirror audit --action purge --target hashicorp/aws    who purged this provider',
  'terramirror audit --result refused --json                  denied and rejected requests',
]

type Options = AdminCommandOptions & Partial<Record<'who' | 'action' | 'target' | 'result' | 'since' | 'until', string>>

const columns: readonly TextTableColumn<AuditLogLine>[] = [
  { title: 'WHEN', cell: ({ at }) => formatTime(at) },
  { title: 'WHO', cell: ({ who, identity }) => `${who ?? '-'}${identity ? ` (${identity})` : ''}` },
  { title: 'FROM', cell: ({ client }) => client },
  { title: 'ACTION', cell: ({ action }) => action },
  {
    title: 'RESULT',
    cell: ({ result, code, attempts = 1 }) =>
      [result, code, attempts > 1 && `(${attempts} attempts)`].filter(Boolean).join(' '),
  },
  { title: 'TARGET', cell: formatTarget },
]

/** `terramirror audit`: all entries of the audit log that match, the most recent first. */
export function defineAuditCommand(command: Command): void {
  command
    .option('--who <text>', 'only operators, identities, source addresses and signers that contain this text')
    .option('--action <name>', 'only actions that start with this name, such as purge, pin or import')
    .option('--target <text>', 'only targets that contain this text')
    .addOption(new Option('--result <result>', 'only entries with this result').choices(AUDIT_RESULTS))
    .option('--since <time>', 'only from this date or time on, e.g. 2026-12-01 or 14d', parseTimeOption)
    .option('--until <time>', 'only up to this date or time; a date includes that day, in UTC', parseTimeOption)
  addAdminOptions(command, EXAMPLES).action(async (options: Options) => {
    const { json, who, action, target, result, since, until } = options
    const client = await createAdminClient(command, options)
    const query = { who, action, target, result, since, until, limit: 500 }
    // The coverage must come with the entries: behind a load balancer, another request may reach another replica.
    const extra: { coverage?: AuditCoverage } = {}
    const schema = AuditPage.transform(({ coverage, ...page }) => {
      extra.coverage = coverage
      return page
    })
    const pages = client.pages({ path: ['audit'], query, schema })
    await printPaginatedList(pages, { json, all: true, columns, empty: 'no entry matches', extra })
    if (extra.coverage && !json) for (const line of listAuditLogCaveats(extra.coverage, formatTime)) printNotice(line)
  })
}

function formatTarget(line: AuditLogLine): string {
  const { target, options = {}, effect, kept, part, unchanged, failures, sha256, signer, bans = [] } = line
  const flags = ['accept', 'forget', 'force'].filter((name) => options[name] && !target.endsWith(` ${name}`))
  const versions = line.versions && `(${effect ? `${effect}: ` : ''}${truncateAuditVersions(line, 3).join(', ')})`
  const subject = [target, ...flags.map((name) => `with ${name}`), versions].filter(Boolean).join(' ')
  const details = [
    part && 'continued',
    kept && `kept by a pin: ${listFirst(kept, 3)}`,
    Array.isArray(options.accepted) && `accepted: ${listFirst(options.accepted, 3)}`,
    Array.isArray(options.allowMissing) && `allowed to be missing: ${listFirst(options.allowMissing, 3)}`,
    unchanged && 'nothing changed',
    failures && `${failures} failed`,
    sha256 && `SHA-256 ${sha256}`,
    signer && `signed by ${signer}`,
  ]
  return [subject, ...details, listFirst(bans, 3)].filter(Boolean).join(', ')
}

function parseTimeOption(text: string): string {
  const ago = parseDuration(text)
  const time = ago === undefined ? text : new Date(Math.max(0, Date.now() - ago)).toISOString()
  if (AuditQuery.shape.since.safeParse(time).success) return time
  throw new InvalidArgumentError('Expected a date (2026-12-01), a time (2026-12-01T10:00:00Z), or a time span (14d).')
}

function formatTime(time: string): string {
  return `${time.slice(0, 19)}Z`
}
