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
 * Parses arguments that name a git repository and an optional ref: `git::https://github.com/acme/net v1.0.0`, or a
 * module's whole `source`. Returns undefined if they name something else.
 * @throws CommandError (usage)
 */
export function parseRepository(args: readonly string[]): { address: string; version: string | undefined } | undefined {
  const [source = '', ref, ...rest] = args.join(' ').trim().split(/\s+/)
  if (!isRepositoryName(source)) return undefined
  if (rest.length > 0) throw wrongUse('expected git::https://HOST/PATH [REF]')
  const address = formatRepositoryAddress(parseArgument(() => parseRepositoryName(source)))
  return { address, version: ref ?? findRepositoryCall(source)?.ref }
}

/**
 * Like `parseRepositoryArgument`, for commands that work on whole repositories. Returns the address.
 * @throws CommandError (usage)
 */
export function parseWholeRepository(args: readonly string[]): string | undefined {
  const named = parseRepository(args)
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
