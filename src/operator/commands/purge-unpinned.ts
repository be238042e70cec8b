import prettyBytes from 'pretty-bytes'
import { type PurgeUnpinnedRequest, PurgeUnpinnedResult } from '../../admin-api/changes.ts'
import { pluralize } from '../../base/plural.ts'
import { CommandError } from '../../command-line/command-error.ts'
import { promptForConfirmation } from '../../command-line/terminal/confirmation.ts'
import { print, printJson, printNotice } from '../../command-line/terminal/output.ts'
import { TextTable, type TextTableColumn } from '../../command-line/terminal/table.ts'
import { formatTimeAgo } from '../../command-line/terminal/time-format.ts'
import type { AdminClient } from '../api/client.ts'

const TIMEOUT_MS = 600_000
/** Keeps each request short, also where every item takes several requests to a bucket. */
const ITEMS_PER_REQUEST = 200

const columns: readonly TextTableColumn<NonNullable<PurgeUnpinnedResult['items']>[number]>[] = [
  { title: 'SIZE', align: 'right', cell: ({ size }) => prettyBytes(size) },
  { title: 'IMPORTED OR USED', cell: ({ unusedSince }) => formatTimeAgo(unusedSince) },
  { title: 'ITEM', cell: ({ item, isOnlyCopy }) => (isOnlyCopy ? `${item} (only copy)` : item) },
]

type Filters = Pick<PurgeUnpinnedRequest, 'prefix' | 'unusedFor'>

/**
 * Lists the unpinned items, asks for confirmation, and removes only the listed items.
 * @throws CommandError
 */
export async function purgeUnpinned(
  client: AdminClient,
  filters: Filters,
  { dryRun, yes, json }: { readonly dryRun: boolean; readonly yes: boolean; readonly json: boolean },
): Promise<void> {
  const plan = await send(client, { ...filters, dryRun: true })
  const { items = [], removed: names } = plan
  const table = new TextTable(columns).format(items)
  const onlyCopies = items.filter(({ isOnlyCopy }) => isOnlyCopy).length
  const including = onlyCopies === 0 ? '' : `, including ${onlyCopies} only ${onlyCopies === 1 ? 'copy' : 'copies'}`
  const amount = `${pluralize(names.length, 'item')}, ${prettyBytes(plan.bytes)}${including}`
  for (const warning of plan.warnings) printNotice(warning)
  if (dryRun) return await (json ? printJson(plan) : print([...table, `would remove ${amount}; ${formatKept(plan)}`]))
  if (!yes && names.length > 0) {
    // Use standard error, so that the list appears next to the prompt even if the output is redirected.
    printNotice(['these items are not pinned:', ...table])
    if (!(await promptForConfirmation(client.name, `Remove ${amount}? A sealed mirror cannot fetch them again.`)))
      throw new CommandError('nothing was removed')
  }
  const result = { dryRun, removed: [] as string[], pinned: plan.pinned, bytes: 0, warnings: plan.warnings }
  for (let start = 0; start < names.length; start += ITEMS_PER_REQUEST) {
    const only = names.slice(start, start + ITEMS_PER_REQUEST)
    const part = await send(client, { ...filters, dryRun, only }).catch((error: unknown) => {
      printNotice('the purge failed, but may have removed items that are not shown; "terramirror audit" names them')
      throw error
    })
    result.removed.push(...part.removed)
    result.pinned.push(...part.pinned)
    result.bytes += part.bytes
    if (!json) await print(part.removed.map((name) => `removed  ${name}`))
  }
  const skipped = names.length - result.removed.length
  if (skipped > 0) printNotice(`skipped ${pluralize(skipped, 'item')} that someone pinned, used or removed meanwhile`)
  const summary = `${result.removed.length} removed, ${prettyBytes(result.bytes)} freed`
  await (json ? printJson(result) : print(`${summary}; ${formatKept(result)}`))
}

function formatKept({ pinned }: PurgeUnpinnedResult): string {
  return `${pluralize(pinned.length, 'pinned item')} kept`
}

function send(client: AdminClient, body: PurgeUnpinnedRequest): Promise<PurgeUnpinnedResult> {
  return client.request({ method: 'POST', path: ['purge'], body, schema: PurgeUnpinnedResult, timeoutMs: TIMEOUT_MS })
}
