import type { AdminClient } from './api/client.ts'
import { findCached, soleOrigin } from './cached-items.ts'
import { formatItem, parseItem } from './item.ts'
import { parseWholeRepository } from './repository.ts'

/**
 * How the names of cached items begin that these words mean. Words with a host are the beginning itself, so that
 * `registry.acme.example/` means all of a registry; others name one provider or module, as in `hashicorp/aws 5.100.0`.
 * A `git::` name means one repository, unless it ends with a slash or colon.
 * @throws CommandError if nothing is cached under a name without a host, or in several origins
 */
export async function findPrefix(
  client: AdminClient,
  words: readonly string[],
  { inFleet = false, published = false } = {},
): Promise<string> {
  const text = words.join(' ').replace('@', ' ').trim()
  const repository = /[/:]$/.test(text) ? undefined : parseWholeRepository(words)
  if (repository !== undefined) return `${repository} `
  const [host = ''] = text.split('/', 1)
  if (text === '' || /[.:]/.test(host)) return text
  const item = parseItem(words)
  let cached = await findCached(client, item, { published })
  if (inFleet && cached.replica !== undefined)
    cached = { items: [...cached.items, ...(await findCached(client, item, { scope: 'fleet' })).items] }
  const name = formatItem({ ...item, origin: soleOrigin(item, cached) })
  // A version follows after a space: `hashicorp/aws` is not `hashicorp/awscc`.
  return item.version === undefined ? `${name} ` : name
}
