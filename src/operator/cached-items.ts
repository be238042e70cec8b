import type { z } from 'zod'
import { COLLECTIONS, ItemPage, type UncachedItem } from '../admin-api/stock.ts'
import { CommandError } from '../command-line/command-error.ts'
import { note } from '../command-line/terminal/output.ts'
import { SYNTAX } from '../terraform/protocol/item-address.ts'
import type { AdminClient, Page, Query } from './api/client.ts'
import { TooOld } from './api/failure.ts'
import { formatItem, type Item, joinWords, parseItem } from './item.ts'
import { parseWholeRepository } from './repository.ts'

/** The cached items that match an argument. `replica` is set if they cover only one replica of a fleet. */
export interface CachedItems {
  readonly items: readonly (ItemPage['items'][number] | UncachedItem)[]
  readonly replica?: string | undefined
}

type Named = { readonly item: string }
type PublishedPage<Cached, Uncached> = Page<Cached> & { uncached?: Uncached[] | undefined } & Pick<ItemPage, 'warnings'>

/** The pages of a list of packages or modules, with the in-house items that are not cached. @throws CommandError */
export async function* pagesWithPublished<Cached extends Named, Uncached extends Named>(
  client: AdminClient,
  request: { path: readonly string[]; query: Query; schema: z.ZodType<PublishedPage<Cached, Uncached>> },
): AsyncGenerator<Page<Cached | Uncached>> {
  const { details, ...query } = request.query
  const warned = new Set<string>()
  const pages = client.pages({ ...request, query: { ...request.query, published: 'true' } })
  try {
    for await (const { uncached = [], warnings = [], ...page } of pages as AsyncIterable<
      PublishedPage<Cached, Uncached>
    >) {
      for (const warning of warnings) if (!warned.has(warning) && warned.add(warning)) note(warning)
      const items = [...page.items, ...uncached]
      yield { ...page, items: uncached.length === 0 ? items : items.sort((a, b) => (a.item < b.item ? -1 : 1)) }
    }
  } catch (error) {
    if (!(error instanceof TooOld)) throw error
    // An older mirror lists only its cache, or has no details for the rest.
    if (error.unknown.includes('query.published')) yield* client.pages({ ...request, query })
    else if (details !== undefined) yield* pagesWithPublished(client, { ...request, query })
    else throw error
  }
}

/** A row for `--json`. Scripts expect the same keys and types in all rows, so an uncached one gets dates too. */
export function toJsonRow(row: CachedItems['items'][number]): object {
  if (row.cachedAt !== null) return row
  return { ...row, firstSeenAt: row.publishedAt, cachedAt: row.publishedAt, uncached: true }
}

/**
 * Fetches all matching cached items. With `published`, includes uncached in-house items.
 * @throws CommandError
 */
export async function findCached(
  client: AdminClient,
  { kind, origin, path, version, platform }: Item,
  { scope, published, details }: { scope?: 'fleet' | undefined; published?: boolean; details?: boolean } = {},
): Promise<CachedItems> {
  const segments = SYNTAX[kind].segments.map((name, index) => [name, [origin, ...path][index]])
  const list = async (filter: Query): Promise<CachedItems> => {
    const query = { ...Object.fromEntries(segments), scope, ...(details && { details: 'true' }), ...filter, limit: 500 }
    const request = { path: [COLLECTIONS[kind]], query, schema: ItemPage }
    const pages = await Array.fromAsync<Page<CachedItems['items'][number]>>(
      published ? pagesWithPublished(client, request) : client.pages(request),
    )
    return { items: pages.flatMap(({ items }) => items), replica: pages.at(-1)?.replica }
  }
  try {
    return await list({ version, platform })
  } catch (error) {
    if (!(error instanceof TooOld) || !error.unknown.includes('query.version')) throw error
    // An older mirror cannot filter by version or platform.
    const { items, replica } = await list({})
    const isNamed = (each: CachedItems['items'][number]) =>
      each.version === version && (platform === undefined || ('platform' in each && each.platform === platform))
    return { items: items.filter(isNamed), replica }
  }
}

/**
 * The origin of the items, which the argument may have omitted.
 * @throws CommandError if nothing is cached, or if the items come from several origins
 */
export function soleOrigin(item: Item, { items, replica }: CachedItems): string {
  const origins = [...new Set(items.map(({ origin }) => origin))]
  const [origin] = origins
  if (origin === undefined) throw nothingCached(item, replica)
  if (origins.length === 1) return origin
  const choices = origins.map((host) => formatItem({ ...item, origin: host })).join(' or ')
  throw new CommandError(`${formatItem(item)} is cached from ${origins.length} origins; name one: ${choices}`, {
    exitCode: 2,
  })
}

/** The error of a command that finds nothing to work on. */
export function nothingCached(item: Item, replica?: string): CommandError {
  if (replica !== undefined)
    return new CommandError(
      `replica ${replica} has not cached ${formatItem(item)}; the bucket may have it: see terramirror list --fleet`,
    )
  return new CommandError(`nothing is cached for ${formatItem(item)}; terramirror list shows the cached items`)
}

/**
 * Converts arguments to a prefix of item names. With a host, the arguments are the prefix itself, so
 * `registry.acme.example/` selects a whole registry. Without one, they name one provider or module, as in
 * `hashicorp/aws 5.100.0`. A `git::` name selects one repository, unless it ends with a slash or colon.
 * @throws CommandError for several names, or if a name without a host is cached from no origin or from several
 */
export async function findPrefix(
  client: AdminClient,
  args: readonly string[],
  { inFleet = false, published = false } = {},
): Promise<string> {
  const text = joinWords(args).trim()
  const repository = /[/:]$/.test(text) ? undefined : parseWholeRepository(args)
  if (repository !== undefined) return `${repository} `
  if (/[ @].*\//.test(text)) throw new CommandError('name one item or one name prefix at a time')
  const [host = ''] = text.split(/[/ ]/, 1)
  if (text === '' || /[.:]/.test(host)) return text
  const item = parseItem(args)
  let cached = await findCached(client, item, { published })
  if (inFleet && cached.replica !== undefined)
    cached = { items: [...cached.items, ...(await findCached(client, item, { scope: 'fleet' })).items] }
  const name = formatItem({ ...item, origin: soleOrigin(item, cached) })
  // The trailing space keeps `hashicorp/aws` from matching `hashicorp/awscc`.
  return item.version === undefined ? `${name} ` : name
}
