import type { Command } from 'commander'
import { type Fetch, UsagePage } from '../../admin-api/usage.ts'
import { CommandError } from '../../command-line/command-error.ts'
import { formatAge } from '../../command-line/terminal/age.ts'
import type { Column } from '../../command-line/terminal/table.ts'
import { type AdminOptions, addAdminOptions, openAdminClient } from '../api/options.ts'
import { printPages } from '../pages.ts'

const EXAMPLES = [
  'terramirror usage hashicorp/aws 4.x        who is still on version 4',
  'terramirror usage hashicorp/aws 5.71.0     who got this release',
  'terramirror usage --caller acme/shop       what a repository uses',
]

const columns: readonly Column<Fetch>[] = [
  { title: 'ITEM', cell: ({ item }) => item },
  { title: 'LAST FETCHED BY', cell: ({ caller }) => caller },
  { title: 'PROJECT', cell: ({ project }) => project ?? '' },
  { title: 'WHEN', cell: ({ lastFetchedAt }) => formatAge(lastFetchedAt) },
]

/** `terramirror usage`: which callers fetched which versions. */
export function defineUsage(command: Command): void {
  command
    .argument('[address]', 'a provider, module or git repository')
    .argument('[version]', 'a version, a constraint, or a series such as 4.x')
    .option('--caller <text>', 'only callers and projects that contain this text')
  addAdminOptions(command, EXAMPLES).action(
    async (address: string | undefined, version: string | undefined, options: AdminOptions & { caller?: string }) => {
      const { json, caller } = options
      const client = await openAdminClient(command, options)
      const { recording } = await client.request({ path: ['usage'], query: { limit: 1 }, schema: UsagePage })
      if (!recording)
        throw new CommandError('this mirror does not record callers; set history.callers to true and restart it')
      const pages = client.pages({
        path: ['usage'],
        query: { address, version, caller, limit: 500 },
        schema: UsagePage,
      })
      await printPages(pages, { json, all: true, columns, empty: 'no recorded fetch matches' })
    },
  )
}
