import { BannedItems } from '../../admin-api/transfer.ts'
import { listFirst } from '../../base/list-first.ts'
import { CommandError } from '../../command-line/command-error.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import type { AdminClient } from '../api/client.ts'
import { MirrorTooOldError } from '../api/errors.ts'
import { listProviderVersionsInDirectory } from '../mirror-directory.ts'

const MAX_NAMED = 20
/** The mirror rejects a URL of more than 2,048 characters. */
const MAX_QUERY_LENGTH = 1_500

/**
 * Clients install whatever a static directory has. Other programs write files with the same names, so an export cannot
 * tell which ones are its own to delete.
 * @throws CommandError if the directory has a version that the mirror bans
 */
export async function assertNoBannedVersionInDirectory(
  client: AdminClient,
  path: string,
  { strict }: { strict: boolean },
): Promise<void> {
  const versions = await listProviderVersionsInDirectory(path)
  const banned: string[] = []
  try {
    for (const item of splitIntoQueries(versions)) {
      const query = { item, strict: String(strict) }
      const response = await client.request({ path: ['banned'], query, schema: BannedItems })
      banned.push(...response.banned)
    }
  } catch (error) {
    if (!(error instanceof MirrorTooOldError)) throw error
    printNotice(
      `the mirror is too old to say whether ${path} has a banned version; after a ban, export to an empty directory`,
    )
  }
  if (banned.length === 0) return
  throw new CommandError(
    `nothing was exported, because ${path} has banned versions, which clients can still install: ${listFirst(banned, MAX_NAMED)}. An export deletes nothing, so export to an empty directory, and serve that instead`,
  )
}

function* splitIntoQueries(items: readonly string[]): Generator<string[]> {
  let batch: string[] = []
  for (const item of items) {
    const query = new URLSearchParams([...batch, item].map((each) => ['item', each]))
    if (batch.length > 0 && query.toString().length > MAX_QUERY_LENGTH) {
      yield batch
      batch = []
    }
    batch.push(item)
  }
  if (batch.length > 0) yield batch
}
