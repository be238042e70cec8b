import { type Command, InvalidArgumentError, Option } from 'commander'
import prettyBytes from 'pretty-bytes'
import {
  type CachedModule,
  CachedModulePage,
  type CachedPackage,
  CachedPackagePage,
  type CachedRepository,
  CachedRepositoryPage,
  MirrorStatistics,
  type UncachedInHouseModule,
  type UncachedInHousePackage,
} from '../../admin-api/inventory.ts'
import { labelLastUse } from '../../admin-api/last-use.ts'
import { cliUsageError } from '../../command-line/command-error.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import type { TextTableColumn } from '../../command-line/terminal/table.ts'
import { formatTimeAgo } from '../../command-line/terminal/time-format.ts'
import { findMirroredProgramByHost } from '../../terraform/protocol/programs.ts'
import type { AdminClient, AdminListPage } from '../api/client.ts'
import { type AdminCommandOptions, addAdminOptions, createAdminClient } from '../api/options.ts'
import { pageCachedAndInHouseItems, toItemJsonRow } from '../cached-items.ts'
import { withFleetUsage } from '../fleet-usage.ts'
import { printPaginatedList } from '../paginated-list.ts'
import { createFleetCliOption, type FleetCliOption, getFleetScopeParam } from './fleet-option.ts'

/** The API's maximum page size. */
const MAX_LIMIT = 500

const EXAMPLES = [
  'terramirror list                                         the first 100 packages',
  'terramirror list aws --all                               every package with "aws" in its name',
  'terramirror list --origin registry.acme.example',
  'terramirror list --modules --namespace terraform-aws-modules',
  'terramirror list --repositories --origin github.com',
  "terramirror list --all --json | jq -r '.items[].item'    names only",
]

interface Options extends AdminCommandOptions, FleetCliOption {
  readonly modules: boolean
  readonly repositories: boolean
  readonly origin?: string
  readonly namespace?: string
  readonly type?: string
  readonly name?: string
  readonly limit: number
  readonly cursor?: string
  readonly all: boolean
}

type ListedPackage = CachedPackage | UncachedInHousePackage
type ListedModule = CachedModule | UncachedInHouseModule

/** A repository's `cachedAt` is the time of its last change, so that column has another title. */
function usageColumns(
  cachedAtTitle: 'CACHED' | 'CHANGED',
): TextTableColumn<ListedPackage | ListedModule | CachedRepository>[] {
  return [
    { title: 'SIZE', align: 'right', cell: ({ size }) => prettyBytes(size) },
    { title: cachedAtTitle, cell: ({ cachedAt }) => (cachedAt === null ? 'no' : formatTimeAgo(cachedAt)) },
    {
      title: 'LAST USED',
      cell: (row) => labelLastUse(formatTimeAgo(row.lastUsedAt), 'lastUsedBy' in row ? row.lastUsedBy : undefined),
    },
    { title: 'HITS', align: 'right', cell: ({ hits }) => String(hits) },
    { title: 'PINS', cell: ({ pins }) => pins.join(',') },
  ]
}

const packageColumns: readonly TextTableColumn<ListedPackage>[] = [
  {
    title: 'PROVIDER',
    cell: ({ origin, namespace, type }) =>
      findMirroredProgramByHost(origin) ? `${type} (program)` : `${origin}/${namespace}/${type}`,
  },
  { title: 'VERSION', cell: ({ version }) => version },
  { title: 'PLATFORM', cell: ({ platform }) => platform },
  ...usageColumns('CACHED'),
]

const moduleColumns: readonly TextTableColumn<ListedModule>[] = [
  { title: 'MODULE', cell: (cached) => `${cached.origin}/${cached.namespace}/${cached.name}/${cached.targetSystem}` },
  { title: 'VERSION', cell: ({ version }) => version },
  ...usageColumns('CACHED'),
]

const repositoryColumns: readonly TextTableColumn<CachedRepository>[] = [
  { title: 'REPOSITORY', cell: ({ item }) => item },
  { title: 'RELEASES', align: 'right', cell: ({ releaseTags }) => String(releaseTags) },
  ...usageColumns('CHANGED'),
]

/** `terramirror list`: cached and in-house packages, modules or git repositories, as a table or as JSON. */
export function defineListCommand(command: Command): void {
  addAdminOptions(
    command
      .argument('[text]', 'only names that contain this, e.g. aws or linux_arm64')
      .option('--modules', 'list modules instead of provider packages', false)
      .addOption(
        new Option('--repositories', 'list git repositories instead')
          .default(false)
          .conflicts(['modules', 'namespace', 'type', 'name']),
      )
      .option('--origin <host>', 'only from this registry or git host')
      .option('--namespace <name>', 'only in this namespace')
      .option('--type <type>', 'only providers of this type; with --modules: for this target system')
      .option('--name <name>', 'with --modules: only modules with this name')
      .option('--limit <n>', `the maximum number of items, up to ${MAX_LIMIT}`, parseLimit, 100)
      .option('--cursor <cursor>', 'continue where a previous list ended')
      .option('--all', 'list all items, not only the first page', false)
      .addOption(createFleetCliOption()),
    EXAMPLES,
  ).action((text: string | undefined, options: Options) => list(command, text, options))
}

async function list(command: Command, text: string | undefined, options: Options): Promise<void> {
  const { modules, origin, namespace, type, name, limit, cursor, all, json } = options
  if (name !== undefined && !modules)
    throw cliUsageError('--name is for modules; add --modules, or use --type for providers')
  const client = await createAdminClient(command, options)
  const query = {
    scope: getFleetScopeParam(options),
    q: text,
    origin,
    namespace,
    type,
    name,
    cursor,
    ...(json && !options.repositories && { details: 'true' }),
    limit: all ? MAX_LIMIT : limit,
  }
  const paging = { json, all, hasCursor: true }
  const cached = cursor === undefined ? 'is cached' : 'follows this cursor; omit --cursor to start at the first page'
  if (options.repositories) {
    const pages = client.pages({ path: ['repositories'], query, schema: CachedRepositoryPage })
    await printPaginatedList(withFleetUsage(pages, options), {
      ...paging,
      columns: repositoryColumns,
      empty: `no such repository ${cached}`,
    })
  } else if (modules) {
    const pages = pageCachedAndInHouseItems(client, { path: ['modules'], query, schema: CachedModulePage })
    await printPaginatedList(mentionUnreadModules(withFleetUsage(pages, options)), {
      ...paging,
      columns: moduleColumns,
      toJson: toItemJsonRow,
      empty: `no such module ${cached}`,
    })
  } else {
    const pages = pageCachedAndInHouseItems(client, { path: ['packages'], query, schema: CachedPackagePage })
    await printPaginatedList(withFleetUsage(pages, options), {
      ...paging,
      columns: packageColumns,
      toJson: toItemJsonRow,
      empty: `no such package ${cached}`,
    })
    if (!json) await mentionOtherKinds(client, options)
  }
}

/** Prints one notice for each reason that a page has, because a reason can apply to hundreds of modules. */
async function* mentionUnreadModules(
  pages: AsyncIterable<AdminListPage<ListedModule>>,
): AsyncGenerator<AdminListPage<ListedModule>> {
  for await (const page of pages) {
    const unread = page.items.filter(({ calls, callsProblem }) => calls === null && callsProblem !== undefined)
    for (const [problem, [first, ...others]] of Map.groupBy(unread, ({ callsProblem }) => callsProblem)) {
      const more = others.length > 0 ? ` and ${others.length} more` : ''
      printNotice(`the dependencies of ${first?.item}${more} are unknown: ${problem}`)
    }
    yield page
  }
}

async function mentionOtherKinds(client: AdminClient, options: FleetCliOption): Promise<void> {
  const query = { scope: getFleetScopeParam(options) }
  // The list is complete without this hint.
  const statistics = await client.request({ path: ['stats'], query, schema: MirrorStatistics }).catch(() => undefined)
  for (const kind of ['modules', 'repositories'] as const) {
    const count = (statistics?.fleet ?? statistics)?.[kind]?.count
    if (count) printNotice(`cached ${kind}: ${count}; --${kind} lists them`)
  }
}

function parseLimit(text: string): number {
  const limit = /^\d+$/.test(text) ? Number(text) : 0
  if (limit >= 1 && limit <= MAX_LIMIT) return limit
  throw new InvalidArgumentError(`Expected a number from 1 to ${MAX_LIMIT}.`)
}
