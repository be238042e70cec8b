import type { Command } from 'commander'
import { OriginList, type OriginState } from '../../admin-api/stock.ts'
import { formatAge } from '../../command-line/terminal/age.ts'
import type { Column } from '../../command-line/terminal/table.ts'
import { type AdminOptions, addAdminOptions, openAdminClient } from '../api/options.ts'
import { printPages } from '../pages.ts'

const EXAMPLES = ['terramirror origins', 'terramirror origins --json']

const columns: readonly Column<OriginState>[] = [
  { title: 'ORIGIN', cell: ({ host }) => host },
  { title: 'HEALTH', cell: formatHealth },
  { title: 'LAST RESPONSE', cell: ({ lastAnswerAt }) => formatAge(lastAnswerAt) },
  { title: 'SIGNATURES', cell: ({ signatures }) => signatures },
  { title: 'PACKAGES', align: 'right', cell: ({ packages }) => String(packages) },
  { title: 'MODULES', align: 'right', cell: ({ modules }) => String(modules) },
  { title: 'LAST ERROR', cell: formatError },
]

/** `terramirror origins`: the health of the origin registries. */
export function defineOrigins(command: Command): void {
  addAdminOptions(command, EXAMPLES).action(async (options: AdminOptions) => {
    const { json } = options
    const client = await openAdminClient(command, options)
    const pages = client.pages({ path: ['origins'], schema: OriginList })
    await printPages(pages, { json, all: true, columns, empty: 'no origin is configured' })
  })
}

function formatHealth({ health, retryAt }: OriginState): string {
  const names = {
    unknown: 'not contacted yet',
    well: 'healthy',
    failing: 'failing',
    backingOff: 'paused after failures',
  }
  return retryAt === null ? names[health] : `${names[health]}, next attempt ${formatAge(retryAt)}`
}

function formatError({ lastError }: OriginState): string {
  return lastError === null ? '' : `${formatAge(lastError.at)}: ${lastError.error} (${lastError.code})`
}
