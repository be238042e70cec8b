import type { Command } from 'commander'
import { type OriginState, OriginStateList } from '../../admin-api/inventory.ts'
import { pluralize } from '../../base/plural.ts'
import { print } from '../../command-line/terminal/output.ts'
import type { TextTableColumn } from '../../command-line/terminal/table.ts'
import { formatTimeAgo } from '../../command-line/terminal/time-format.ts'
import { type AdminCommandOptions, addAdminOptions, createAdminClient } from '../api/options.ts'
import { printPaginatedList } from '../paginated-list.ts'

const EXAMPLES = ['terramirror origins', 'terramirror origins --json']

const columns: readonly TextTableColumn<OriginState>[] = [
  { title: 'ORIGIN', cell: ({ host }) => host },
  { title: 'HEALTH', cell: formatHealth },
  { title: 'LAST RESPONSE', cell: ({ lastAnswerAt }) => formatTimeAgo(lastAnswerAt) },
  { title: 'SIGNATURES', cell: formatSignatures },
  {
    title: 'PACKAGES',
    align: 'right',
    cell: ({ packages, isCounting }) => (isCounting ? 'counting' : String(packages)),
  },
  { title: 'MODULES', align: 'right', cell: ({ modules, isCounting }) => (isCounting ? 'counting' : String(modules)) },
  { title: 'LAST ERROR', cell: formatError },
]

/** `terramirror origins`: the health of each origin. */
export function defineOriginsCommand(command: Command): void {
  addAdminOptions(command, EXAMPLES).action(async (options: AdminCommandOptions) => {
    const { json } = options
    const client = await createAdminClient(command, options)
    const pages = client.pages({ path: ['origins'], schema: OriginStateList })
    await printPaginatedList(json ? pages : withFailingRepositories(pages), {
      json,
      all: true,
      columns,
      empty: 'no origin is configured',
    })
  })
}

/** Prints the failing repositories of each page after its table. */
async function* withFailingRepositories<Page extends { items: readonly OriginState[] }>(pages: AsyncIterable<Page>) {
  for await (const page of pages) {
    yield page
    for (const { host, failingRepositories: { count = 0, items = [] } = {} } of page.items) {
      const lines = items.map(({ name, ...lastError }) => `  ${name}, ${formatError({ lastError })}`)
      if (count > 0) await print(['', `${host} has ${pluralize(count, 'failing repository')}:`, ...lines])
    }
  }
}

function formatHealth({ health, retryAt }: OriginState): string {
  const names = {
    unknown: 'not contacted yet',
    well: 'healthy',
    failing: 'failing',
    backingOff: 'paused after failures',
  }
  return retryAt === null ? names[health] : `${names[health]}, next attempt ${formatTimeAgo(retryAt)}`
}

function formatError({ lastError }: Pick<OriginState, 'lastError'>): string {
  return lastError === null ? '' : `${formatTimeAgo(lastError.at)}: ${lastError.error} (${lastError.code})`
}

function formatSignatures({ host, signatures, addsSignatures }: OriginState): string {
  if (/^(?:git|parent)::/.test(host)) return ''
  return addsSignatures ? 'addIfMissing' : signatures
}
