import type { Command } from 'commander'
import { type UsageHistoryEntry, UsageHistoryResponse } from '../../admin-api/usage.ts'
import { listUsageHistoryCaveats } from '../../admin-api/usage-caveats.ts'
import { CommandError } from '../../command-line/command-error.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import type { TextTableColumn } from '../../command-line/terminal/table.ts'
import { formatTimeAgo } from '../../command-line/terminal/time-format.ts'
import { type AdminCommandOptions, addAdminOptions, createAdminClient } from '../api/options.ts'
import { printPaginatedList } from '../paginated-list.ts'

const EXAMPLES = [
  'terramirror usage hashicorp/aws 4.x        who is still on version 4',
  'terramirror usage hashicorp/aws 5.71.0     who got this release',
  'terramirror usage --caller acme/shop       what a repository uses',
]

const columns: readonly TextTableColumn<UsageHistoryEntry>[] = [
  { title: 'ITEM', cell: ({ item }) => item },
  { title: 'LAST FETCHED BY', cell: ({ caller }) => caller },
  { title: 'PROJECT', cell: ({ project }) => project ?? '' },
  { title: 'WHEN', cell: ({ lastFetchedAt }) => formatTimeAgo(lastFetchedAt) },
  { title: 'NOTE', cell: ({ isMetadataOnly }) => (isMetadataOnly ? 'metadata only' : '') },
]

/** `terramirror usage`: which callers fetched which versions. */
export function defineUsageCommand(command: Command): void {
  command
    .argument('[address]', 'a provider, module, program or git repository, or its name')
    .argument('[version]', 'a version, a constraint, or a series such as 4.x')
    .option('--caller <text>', 'only callers and projects that contain this text')
  addAdminOptions(command, EXAMPLES).action(
    async (
      address: string | undefined,
      version: string | undefined,
      options: AdminCommandOptions & { caller?: string },
    ) => {
      const { json, caller } = options
      const client = await createAdminClient(command, options)
      const request = (limit: number) => ({
        path: ['usage'],
        query: { address, version, caller, limit },
        schema: UsageHistoryResponse,
      })
      const { recording, coverage } = await client.request(request(1))
      if (!recording)
        throw new CommandError('this mirror does not record callers; set history.callers to true and restart it')
      const empty = 'no recorded fetch matches'
      await printPaginatedList(client.pages(request(500)), { json, all: true, columns, empty, extra: { coverage } })
      if (coverage !== undefined && !json)
        for (const line of listUsageHistoryCaveats(coverage, formatTime)) printNotice(line)
    },
  )
}

function formatTime(time: string): string {
  return `${time.slice(0, 10)} ${time.slice(11, 16)} UTC`
}
