import { type Command, Option } from 'commander'
import prettyBytes from 'pretty-bytes'
import { PurgeResult } from '../../admin-api/changes.ts'
import { API_PATH_SEGMENT_BY_KIND } from '../../admin-api/inventory.ts'
import { pluralize } from '../../base/plural.ts'
import { CommandError, cliUsageError } from '../../command-line/command-error.ts'
import { assertCanPrompt, promptForConfirmation } from '../../command-line/terminal/confirmation.ts'
import { print, printJson, printNotice } from '../../command-line/terminal/output.ts'
import type { AdminClient } from '../api/client.ts'
import { AdminApiError } from '../api/errors.ts'
import { type AdminCommandOptions, addAdminOptions, createAdminClient } from '../api/options.ts'
import { listMatchingCachedItems, nothingCachedError, resolveItemArgumentOrigin } from '../cached-items.ts'
import { warnIfPurgeIgnoresPinSets } from '../damaged-pin-sets.ts'
import { printFleetDownloads } from '../fleet-usage.ts'
import { formatItemArgument, type ItemArgument, parseItemArgument } from '../item-argument.ts'
import {
  checkRepositoryArgument,
  findCachedRepository,
  parseRepositoryWithoutRef,
  suggestRepository,
} from '../repository.ts'
import { isUncachedInHouseItemError } from '../uncached-items.ts'
import { purgeUnpinned } from './purge-unpinned.ts'

/** Purging thousands of files takes a while. */
const TIMEOUT_MS = 600_000

const EMPTY_RESULT: PurgeResult = { removed: [], pinned: [], bytes: 0 }

const NOTES = `
Pinned items are kept. Without --unpinned, the command then exits with 1.
With --unpinned, the item is optional and can be a name prefix. If nothing is pinned, it needs an item or --unused-for.
A purge keeps the cached version list. To fetch a new list, use terramirror refresh.
Providers in a runner's plugin cache look unused. Keep them with warm --pin.`

const EXAMPLES = [
  'terramirror purge hashicorp/aws 5.99.0',
  'terramirror purge hashicorp/aws 5.99.0 windows_amd64 --yes',
  'terramirror purge terraform-aws-modules/vpc/aws 5.1.0',
  'terramirror purge git::https://github.com/acme/net',
  'terramirror purge registry.acme.example/acme/widget 1.0.0 --forget   also its checksums and signatures',
  'terramirror purge --unpinned --dry-run',
  'terramirror purge --unpinned registry.terraform.io/hashicorp/ --unused-for 90d',
]

interface Options extends AdminCommandOptions {
  readonly forget: boolean
  readonly yes: boolean
  readonly unpinned: boolean
  readonly unusedFor?: string
  readonly dryRun: boolean
}

/** `terramirror purge`: removes one provider, module or git repository from the cache, or everything unpinned. */
export function definePurgeCommand(command: Command): void {
  addAdminOptions(
    command
      .argument('[item...]', 'ADDRESS [VERSION [PLATFORM]], as one argument or several')
      .addOption(
        new Option('--unpinned', 'remove everything that no pin set includes').default(false).conflicts('forget'),
      )
      .addOption(
        new Option(
          '--unused-for <time>',
          'only versions that were not imported, warmed or used for this long, e.g. 90d',
        )
          .implies({ unpinned: true })
          .conflicts('forget'),
      )
      .addOption(new Option('--dry-run', 'only list what would be removed').default(false).conflicts('forget'))
      .option(
        '--forget',
        'also delete checksums and signatures, so that the version may be fetched again with different content',
        false,
      )
      .option('-y, --yes', 'skip the confirmation; required in scripts', false),
    EXAMPLES,
    NOTES,
  ).action((args: string[], options: Options) => purge(command, args, options))
}

async function purge(command: Command, args: readonly string[], options: Options): Promise<void> {
  const { unpinned, unusedFor, dryRun } = options
  if (args.length === 0 && !unpinned) throw cliUsageError('name the item to purge, or pass --unpinned')
  if (unpinned || dryRun) {
    // An unset variable in a script must not widen the selection.
    if (args.some((word) => word.trim() === '')) throw cliUsageError('an argument is empty; name an item or a prefix')
    if (!options.yes && !dryRun) assertCanPrompt()
    const prefix = unpinned
      ? args.join(' ')
      : (parseRepositoryWithoutRef(args) ?? formatItemArgument(parseItemArgument(args)))
    const client = await createAdminClient(command, options)
    await checkRepositoryArgument(client, args)
    return await purgeUnpinned(client, { prefix, unusedFor }, options)
  }
  const repository = parseRepositoryWithoutRef(args)
  if (repository !== undefined) return await purgeRepository(command, repository, options)
  const { forget, yes, json } = options
  const item = parseItemArgument(args)
  if (!yes) assertCanPrompt()
  const client = await createAdminClient(command, options)
  await warnIfPurgeIgnoresPinSets(client)
  const path = await choosePath(client, item, options)
  const query = { forget: String(forget) }
  const result = await client
    .request({ method: 'DELETE', path, query, schema: PurgeResult, timeoutMs: TIMEOUT_MS })
    .catch(async (error: unknown) => {
      if (await isUncachedInHouseItemError(client, item, error)) return
      if (error instanceof AdminApiError) await suggestRepository(client, [item.origin, ...item.path].join('/'))
      throw error
    })
  if (result === undefined) {
    printNotice(
      `${formatItemArgument(item)} is not cached. Its in-house origin still serves it; terramirror unpublish deletes it`,
    )
    return await (json ? printJson(EMPTY_RESULT) : print(formatResult(EMPTY_RESULT)))
  }
  await (json ? printJson(result) : print(formatResult(result)))
  if (result.removed.length + result.pinned.length === 0) {
    if (!forget) throw nothingCachedError(item)
    // The mirror rejects a purge that finds nothing to forget either.
    printNotice('No archive was cached. The mirror has forgotten the checksums')
  }
  // Some of the named items are still cached.
  if (result.pinned.length > 0) process.exitCode = 1
}

async function purgeRepository(command: Command, address: string, options: Options): Promise<void> {
  const { forget, yes, json } = options
  if (!yes) assertCanPrompt()
  const client = await createAdminClient(command, options)
  await checkRepositoryArgument(client, command.args)
  await warnIfPurgeIgnoresPinSets(client)
  if (!yes) {
    const own = await findCachedRepository(client, address)
    const isFleet = own.replica !== undefined
    const shared = isFleet ? await findCachedRepository(client, address, 'fleet').catch(() => undefined) : undefined
    if (isFleet) printFleetDownloads(shared)
    const size = prettyBytes((shared?.items[0] ?? own.items[0])?.size ?? 0)
    const also = forget ? ', and forget the commits of its release tags' : ''
    if (!(await promptForConfirmation(client.name, `Remove ${address}, ${size}${also}?`)))
      throw new CommandError('nothing was removed')
  }
  const target = { path: ['repositories'], query: { address, forget: String(forget) } }
  const result = await client.request({ method: 'DELETE', ...target, schema: PurgeResult, timeoutMs: TIMEOUT_MS })
  await (json ? printJson(result) : print(formatResult(result)))
  if (result.pinned.length > 0) process.exitCode = 1
}

/** The path of the request. Gets the user's confirmation, and finds the origin if none was named. */
async function choosePath(
  client: AdminClient,
  item: ItemArgument,
  { forget, yes }: Options,
): Promise<readonly string[]> {
  if (yes && item.origin !== undefined) return toApiPath(item, item.origin)
  const cached = await listMatchingCachedItems(client, item)
  const isFleet = cached.replica !== undefined
  // One replica does not know from which origins the others have cached the item.
  if (isFleet && item.origin === undefined) {
    throw cliUsageError(
      `in a fleet, name the origin too, as in ${formatItemArgument({ ...item, origin: 'registry.terraform.io' })}`,
    )
  }
  if (forget && item.origin === undefined && cached.items.length === 0) {
    const name = formatItemArgument(item)
    throw new CommandError(
      `nothing is cached for ${name}, so its origin is unknown. To forget its checksums, add the host: HOST/${name}`,
    )
  }
  const origin = item.origin ?? resolveItemArgumentOrigin(item, cached)
  const { items } = cached
  if (items.length === 0) await suggestRepository(client, [origin, ...item.path].join('/'))
  // Checksums and signatures may remain even if no archive is cached.
  if (items.length === 0 && !forget && !isFleet) throw nothingCachedError(item)
  const size = prettyBytes(items.reduce((sum, { size }) => sum + size, 0))
  const name = formatItemArgument({ ...item, origin })
  const what = isFleet
    ? `${name} from the bucket and all replicas`
    : `${pluralize(items.length, 'item')} of ${name}, ${size}`
  const also = forget ? ', including their checksums and signatures' : ''
  if (!yes && isFleet)
    printFleetDownloads(await listMatchingCachedItems(client, item, { scope: 'fleet' }).catch(() => undefined))
  if (!yes && !(await promptForConfirmation(client.name, `Remove ${what}${also}?`)))
    throw new CommandError('nothing was removed')
  return toApiPath(item, origin)
}

function toApiPath({ kind, path, version, platform }: ItemArgument, origin: string): readonly string[] {
  return [API_PATH_SEGMENT_BY_KIND[kind], origin, ...path, version, platform].filter((segment) => segment !== undefined)
}

function formatResult({ removed, pinned, bytes }: PurgeResult): string[] {
  const kept = `; ${pinned.length} kept, because ${pinned.length === 1 ? 'it is' : 'they are'} pinned`
  return [
    ...removed.map((name) => `removed  ${name}`),
    ...pinned.map((name) => `pinned   ${name}`),
    `${removed.length} removed, ${prettyBytes(bytes)} freed${pinned.length === 0 ? '' : kept}`,
  ]
}
