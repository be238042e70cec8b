import { formatRepositoryAddress, type RepositoryAddress } from '../../terraform/protocol/repository-address.ts'
import { type IndexedKind, NOTHING_STORED } from './record-summary.ts'
import { SharedRepository } from './shared-tags.ts'

/** Git repositories in the bucket index. A repository's size is the size of its bundle. */
export const INDEXED_REPOSITORIES: IndexedKind<'repository'> = {
  root: 'git',
  summarize(content, { key: [, origin = '', ...segments] }) {
    const shared = SharedRepository.safeParse(content).data
    if (shared?.bundle === undefined) return shared && NOTHING_STORED
    const { digest, size, at } = shared.bundle
    const path = segments.join('/')
    const item = formatRepositoryAddress({ host: origin, path } as RepositoryAddress)
    const releaseTags = Object.keys(shared.releases).length
    const row = { item, origin, path, size, releaseTags, movedTags: [], cachedAt: new Date(at).toISOString() }
    return { rows: [row], otherBlobs: [digest] }
  },
}
