import { join } from 'node:path'
import { gitHostAt } from '../../config/parent-settings.ts'
import type { RepositoryAddress } from '../../terraform/protocol/repository-address.ts'
import { formatRepositoryAddress } from '../../terraform/protocol/repository-address.ts'
import { matchesRepository } from '../../terraform/protocol/repository-patterns.ts'
import { FrozenTags } from '../mirror/repositories/frozen-tags.ts'
import { createParentSource } from '../mirror/repositories/parent-source.ts'
import { Renames } from '../mirror/repositories/renames.ts'
import { Repositories } from '../mirror/repositories/repositories.ts'
import { createOriginSource, type RepositorySourceParts } from '../mirror/repositories/repository-source.ts'
import { RepositorySpace } from '../mirror/repositories/repository-space.ts'
import { RepositoryUpdates } from '../mirror/repositories/repository-updates.ts'
import { Spellings } from '../mirror/repositories/spellings.ts'
import { createRepositoryOperations } from '../operations/repositories/repository-operations.ts'
import { BareCopies } from '../upstream/repository/bare-copies.ts'
import type { ConfiguredAccess, PolicyView } from './configured-access.ts'
import type { Fleet } from './fleet.ts'
import type { Foundation } from './foundation.ts'

/** Repositories that were not used for this long are evicted before archives. */
const LONG_UNUSED_MS = 7 * 24 * 3_600_000

/** Creates the use cases of git repositories. From now on, repositories count as used space and can be evicted. */
export function createRepositories(parts: Foundation, access: ConfiguredAccess, fleet: Fleet | undefined) {
  const { dataDirectory, sources, usage, pins, metrics, shutdown, now, log } = parts
  const { records } = dataDirectory
  const { ledger } = parts.space
  const copies = createCopies(parts, access)
  const onChange = (bytes: number): void => ledger.setRepositories(bytes)
  const space = new RepositorySpace({ copies, pins, usage, observer: metrics.storage, onChange, now, log })
  ledger.setOtherEvictors({
    first: () => space.evict(LONG_UNUSED_MS),
    // Which copy was used least recently is known only when all are loaded.
    last: () => space.load().then(() => space.evict(0)),
  })
  void space.load()
  const stored = { copies, space, tags: new FrozenTags(records, log), renames: new Renames(records, log), sources, log }
  const fleetSource = fleet?.shareRepositories(stored)
  const isAllowed = (address: RepositoryAddress): boolean => isIncluded(parts, address)
  const source = fleetSource ?? createSource(parts, stored)
  const isCaseSensitive = (host: string): boolean => parts.config.git[host]?.caseSensitive === true
  const caseResolver = new Spellings({ ...stored, source, isAllowed, isCaseSensitive })
  const common = { ...stored, source, caseResolver, usage, pins, isAllowed, shutdown, now }
  const updates = new RepositoryUpdates({ ...common, observer: metrics.verification })
  fleetSource?.follow(updates)
  const operations = createRepositoryOperations({ ...common, hosts: () => parts.config.git, updates })
  return { repositories: new Repositories({ ...common, updates }), operations, updates }
}

function createSource({ config, upstreams, dataDirectory }: Foundation, stored: RepositorySourceParts) {
  const origin = createOriginSource(stored)
  if (config.parent === undefined || upstreams === undefined) return origin
  return createParentSource(origin, { parent: () => upstreams.clients.parent(), cache: dataDirectory.metadata })
}

function createCopies(parts: Foundation, access: ConfiguredAccess): BareCopies {
  const { config, dataDirectory, upstreams, workspaces } = parts
  return new BareCopies({
    directory: join(dataDirectory.dataDir, 'git'),
    workspaces,
    maxBytes: () => config.archives.maxArchiveSize,
    getGitFetcher: (host) => {
      if (upstreams === undefined) throw new Error('a sealed mirror contacts no origin')
      return upstreams.getGitFetcher(host)
    },
    getHostSettings: (host) => {
      const { url = `https://${host}/`, commitsById = host === 'github.com' ? 'pullRequests' : 'any' } = {
        ...config.git[host],
        ...(config.parent && gitHostAt(config.parent, host)),
      }
      return { base: url, allowsUnlisted: commitsById === 'any', isMirror: config.parent !== undefined }
    },
    mayFollowRename: (from, to) =>
      isIncluded(parts, to) && [...access.views.values()].every((view) => hides(view, from) || !hides(view, to)),
    getPinnedCommits: (address) => parts.pins.refsOf(formatRepositoryAddress(address)).map(({ commit }) => commit),
    shutdown: parts.shutdown,
    keepsDamaged: (host) => !parts.sources.canFetch(host),
  })
}

function isIncluded({ config: { git } }: Foundation, address: RepositoryAddress): boolean {
  const settings = Object.hasOwn(git, address.host) ? git[address.host] : undefined
  return settings !== undefined && matchesRepository(settings.include, address, settings)
}

function hides({ filter }: PolicyView, address: RepositoryAddress): boolean {
  return filter?.evaluateRepository(address).some(({ enforced }) => enforced) ?? false
}
