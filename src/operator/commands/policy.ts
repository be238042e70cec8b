import type { Command } from 'commander'
import { type PolicyHiddenItem, PolicyHiddenItemPage } from '../../admin-api/policy.ts'
import type { TextTableColumn } from '../../command-line/terminal/table.ts'
import { formatTimeAgo } from '../../command-line/terminal/time-format.ts'
import { type AdminCommandOptions, addAdminOptions, createAdminClient } from '../api/options.ts'
import { printPaginatedList } from '../paginated-list.ts'

const EXAMPLES = [
  'terramirror policy                       the global policy',
  'terramirror policy payments --days 30    a named policy, together with the global policy',
]

/** A client does not tell the mirror which version it was looking for in a list. */
const LIST_CAVEAT =
  'It may still leave a locked version out of a version list: check with "terramirror explain ADDRESS VERSION"'

const columns: readonly TextTableColumn<PolicyHiddenItem>[] = [
  { title: 'ITEM', cell: ({ item }) => item },
  { title: 'LAST REQUESTED', cell: ({ lastRequestedAt }) => formatTimeAgo(lastRequestedAt) },
  { title: 'STATE', cell: ({ enforced }) => (enforced ? 'hidden' : 'would be hidden') },
  { title: 'REASON', cell: ({ reasons }) => reasons.join('; ') },
]

/** `terramirror policy`: the recently requested items that a policy hides, or would hide. */
export function definePolicyCommand(command: Command): void {
  command
    .argument('[name]', 'the name of a policy under "policies"')
    .option('--days <number>', 'how far to look back', '7')
  addAdminOptions(command, EXAMPLES).action(
    async (policy: string | undefined, options: AdminCommandOptions & { days: string }) => {
      const { json, days } = options
      const client = await createAdminClient(command, options)
      const pages = client.pages({
        path: ['policy'],
        query: { policy, days, limit: 500 },
        schema: PolicyHiddenItemPage,
      })
      const empty = `the policy hides no item that clients fetched or requested by name in the last ${days} days. ${LIST_CAVEAT}`
      await printPaginatedList(pages, { json, all: true, columns, empty })
    },
  )
}
