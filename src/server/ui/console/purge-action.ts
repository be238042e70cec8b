import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import type { PurgeResult } from '../../../admin-api/changes.ts'
import type { DeepReadonly } from '../../../admin-api/common.ts'
import { labelLastUse } from '../../../admin-api/last-use.ts'
import { awaitUnlessAborted } from '../../../base/concurrency/await-unless-aborted.ts'
import { parseFullItemAddress } from '../../../terraform/protocol/item-address.ts'
import { parseRepositoryFromGitSource } from '../../../terraform/protocol/repository-address.ts'
import { stripPlatformFromName } from '../../cache/inventory/import-times.ts'
import { type CatalogEntry, type CatalogItem, isCatalogItemCached } from '../../operations/catalog/catalog-entry.ts'
import { describeCatalogUsageLag, renderBucketFailureNotice } from '../catalog/fleet-lag.ts'
import type { HtmlContent } from '../elements.ts'
import { formatCountWithNoun, formatRelativeTime } from '../format.ts'
import { renderActionResultPage, renderCheckbox } from './action.ts'
import type { ConsoleItem } from './console-item.ts'
import {
  buildConsoleUrl,
  type ConsolePageContext,
  readConsoleActivityOrEmpty,
  stripDefaultOrigin,
} from './console-page.ts'
import { formatArchiveCount, type ItemAction } from './item-action.ts'
import { findItemFetches } from './item-usage.ts'
import { formatCallerCount } from './usage-page.ts'

/** In a fleet, the records of only copies are in the bucket. */
const CHECK_MS = 5_000

export const purgeItemAction: ItemAction = {
  async describe(context, subject) {
    const { catalog, operations } = context
    const { cached, address } = subject
    const unpinned = catalog.buildEntry(
      address,
      cached.items.filter((item) => !catalog.isPinned(item)),
    )
    const { items, size } = unpinned
    const pinned = cached.items.length - items.length
    const usage = items.length > 0 ? await describeUsage(context, subject, unpinned) : []
    return {
      effects: [
        `Deletes ${formatArchiveCount(items.length)} (${prettyBytes(size)})${operations.replica === undefined ? '' : ' from the bucket and all replicas'}.`,
        pinned > 0 && `Keeps ${formatCountWithNoun(pinned, 'pinned archive')}.`,
        ...usage,
        await describeConsequence(context, subject, items),
        renderBucketFailureNotice(catalog),
      ],
      options: renderCheckbox(
        'forget',
        'Forget the checksums too',
        'The mirror then accepts whatever files the origin has next time.',
      ),
      button: items.length > 0 && `Purge ${formatArchiveCount(items.length)}`,
      isDangerous: true,
    }
  },
  async run(context, subject, form, audit) {
    const { kind, address, version, name } = subject
    const { repositories, purge } = context.operations
    const options = { forget: form.has('forget'), audit }
    const result = await (kind === 'repository'
      ? repositories.purge(parseRepositoryFromGitSource(address), options)
      : purge.purge({ ...parseFullItemAddress(address), version }, options))
    const { title, effects } = describeResult(context, subject, result)
    return renderActionResultPage(title, effects, buildConsoleUrl('item', { q: name }))
  },
}

/** What clients get after the purge. */
async function describeConsequence(
  context: ConsolePageContext,
  subject: ConsoleItem,
  items: readonly CatalogItem[],
): Promise<HtmlContent> {
  if (context.catalog.isSealed(subject.cached))
    return 'This mirror is sealed, so clients cannot get them until you import them again.'
  const check = hasOnlyCopy(context, subject, items)
  const isLost = await awaitUnlessAborted(check, AbortSignal.timeout(CHECK_MS)).catch(() => undefined)
  if (isLost === undefined) return 'It could not be checked whether the origin still has them.'
  if (!isLost) return 'They are fetched again for the next client, if the origin still has them.'
  return html`<strong>This deletes an only copy.</strong> Its origin has changed it, or cannot provide it again, so clients that need it will fail.`
}

async function hasOnlyCopy(
  { operations }: ConsolePageContext,
  { kind, address }: ConsoleItem,
  items: readonly CatalogItem[],
): Promise<boolean> {
  for (const item of items.filter(isCatalogItemCached)) if (await operations.isOnlyCopy(item)) return true
  if (kind !== 'repository') return false
  const { findings } = await operations.explain.explain(address, undefined)
  return findings.some(({ verdict }) => verdict === 'changed')
}

/** The history also has the callers that needed only metadata, and in a fleet it is more recent than the downloads. */
async function describeUsage(
  context: ConsolePageContext,
  subject: ConsoleItem,
  { items, hits, lastUsedAt, lastUsedBy }: CatalogEntry,
): Promise<HtmlContent[]> {
  const ago = (time: number | string) => formatRelativeTime(time, context.now).toLowerCase()
  const { history, failure } = await readConsoleActivityOrEmpty(context)
  const versions = new Set(items.map(({ name }) => stripPlatformFromName(name).toLowerCase()))
  const fetches = findItemFetches(history, subject).fetches.filter(({ item }) => versions.has(item.toLowerCase()))
  const [latest] = fetches
  return [
    hits > 0 &&
      `Clients downloaded them ${formatCountWithNoun(hits, 'time')}. They were last used ${labelLastUse(ago(lastUsedAt), lastUsedBy)}.`,
    latest && `${formatCallerCount(fetches)} fetched them, most recently ${ago(latest.lastFetchedAt)}.`,
    failure && 'The history cannot be read, so it is unknown who fetched them.',
    describeCatalogUsageLag(context.catalog),
  ]
}

function describeResult(
  context: ConsolePageContext,
  { kind, name, cached }: ConsoleItem,
  { removed, pinned, bytes }: DeepReadonly<PurgeResult>,
): { title: string; effects: HtmlContent[] } {
  const shortName = stripDefaultOrigin(context, name)
  const kept = pinned.length > 0 && `Kept ${formatCountWithNoun(pinned.length, 'pinned archive')}.`
  if (removed.length === 0 && kept)
    return { title: `Did not purge ${shortName}`, effects: [kept, 'To purge it, unpin it first.'] }
  // A purge that finds nothing to delete, keep or forget fails.
  if (removed.length === 0)
    return { title: `Forgot the checksums of ${shortName}`, effects: ['No archive was cached.'] }
  const names = new Set(removed)
  const size = cached.items.filter((item) => names.has(item.name)).reduce((sum, item) => sum + item.size, 0)
  const isSpaceInUse = kind !== 'repository' && bytes < size
  const effects = [
    `Deleted ${formatArchiveCount(removed.length)} and freed ${prettyBytes(bytes)}.`,
    isSpaceInUse && 'A file keeps its space while another item has the same content, or while a client downloads it.',
    kept,
  ]
  return { title: `Purged ${shortName}`, effects }
}
