import { PinSetPage } from '../admin-api/changes.ts'
import { printNotice } from '../command-line/terminal/output.ts'
import type { AdminClient } from './api/client.ts'

/** Warns that a purge cannot keep the items of damaged pin sets. Never rejects: the purge reports a failing mirror. */
export async function warnIfPurgeIgnoresPinSets(client: AdminClient): Promise<void> {
  const request = { method: 'GET', path: ['pins'], query: { limit: 1 }, schema: PinSetPage } as const
  const page = await client.request(request).catch(() => undefined)
  for (const name of page?.damaged ?? [])
    printNotice(`warning: the pin set "${name}" is damaged, so this purge may remove an item that it pinned`)
}
