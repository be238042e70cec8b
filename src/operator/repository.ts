import { type CachedRepository, RepositoryPage } from '../admin-api/stock.ts'
import { parseArgument, wrongUse } from '../command-line/command-error.ts'
import {
  findRepositoryCall,
  formatRepositoryAddress,
  isRepositoryName,
  parseRepositoryName,
} from '../terraform/protocol/repository-address.ts'
import type { AdminClient } from './api/client.ts'

/**
 * Reads words that name a git repository, and perhaps a ref: `git::https://github.com/acme/net v1.0.0`, or a module's whole
 * `source`. Undefined if they name something else.
 * @throws CommandError wrong use
 */
export function parseRepository(
  words: readonly string[],
): { address: string; version: string | undefined } | undefined {
  const [source = '', ref, ...rest] = words.join(' ').trim().split(/\s+/)
  if (!isRepositoryName(source)) return undefined
  if (rest.length > 0) throw wrongUse('expected git::https://HOST/PATH [REF]')
  const address = formatRepositoryAddress(parseArgument(() => parseRepositoryName(source)))
  return { address, version: ref ?? findRepositoryCall(source)?.ref }
}

/** Like `parseRepository`, for commands that work on whole repositories. Returns the name. @throws CommandError wrong use */
export function parseWholeRepository(words: readonly string[]): string | undefined {
  const named = parseRepository(words)
  if (named?.version === undefined) return named?.address
  throw wrongUse(`a git repository is one item with all its refs; write ${named.address}`)
}

/** The repository with this name, if it is cached. @throws CommandError */
export async function findCachedRepository(
  client: AdminClient,
  address: string,
  scope?: 'fleet',
): Promise<CachedRepository | undefined> {
  return (await client.request({ path: ['repositories'], query: { address, scope }, schema: RepositoryPage })).items[0]
}
