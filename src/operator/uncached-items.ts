import { WarmStartedResponse } from '../admin-api/warm.ts'
import { tryOrUndefined } from '../base/errors.ts'
import { printNotice } from '../command-line/terminal/output.ts'
import type { AdminClient } from './api/client.ts'
import { AdminApiError } from './api/errors.ts'
import { listMatchingCachedItems } from './cached-items.ts'
import { formatItemArgument, type ItemArgument, parseItemArgument } from './item-argument.ts'
import { watchJob } from './job/watch.ts'

/* Scripts pass the rows of `list` to other commands, and those rows include in-house versions that are not cached. */

/** True if `error` only means that an item is not cached, although `list` shows it under this name. */
export async function isUncachedInHouseItemError(
  client: AdminClient,
  item: ItemArgument,
  error: unknown,
): Promise<boolean> {
  if (!(error instanceof AdminApiError) || error.problem.code !== 'ITEM_NOT_FOUND' || item.origin === undefined)
    return false
  const listed = await listMatchingCachedItems(client, item, { published: true }).catch(() => undefined)
  return listed?.items.some(({ cachedAt }) => cachedAt === null) === true
}

/** Sends a request that needs a cached copy. If `args` name an uncached in-house version, fetches it and retries. */
export async function warmUncachedInHouseItemAndRetry<T>(
  client: AdminClient,
  args: readonly string[],
  send: () => Promise<T>,
): Promise<T> {
  try {
    return await send()
  } catch (error) {
    const item = tryOrUndefined(() => parseItemArgument(args))
    if (item?.version === undefined || !(await isUncachedInHouseItemError(client, item, error))) throw error
    const { version, platform = '*', ...address } = item
    const selection = { [`${item.kind}s`]: [{ source: formatItemArgument(address), version }] }
    const body = { ...selection, platforms: [platform], followModules: false }
    const { id } = await client.request({ method: 'POST', path: ['warm'], body, schema: WarmStartedResponse })
    printNotice(`${formatItemArgument(item)} is not cached, so job ${id} fetches it from its in-house origin first`)
    await watchJob(client, id, { quiet: true, onInterrupt: 'cancel' })
    return await send()
  }
}
