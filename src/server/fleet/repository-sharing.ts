import { formatRepositoryAddress, type RepositoryAddress } from '../../terraform/protocol/repository-address.ts'
import { type BucketRecordSummarizer, EMPTY_BUCKET_RECORD_SUMMARY } from './record-summary.ts'
import { SharedRepositoryRecord } from './shared-tags.ts'

/** Git repositories in the bucket index. A repository's size is the size of its bundle. */
export const BUCKET_GIT_RECORD_SUMMARIZER: BucketRecordSummarizer<'repository'> = {
  root: 'git',
  summarize(content, { key: [, origin = '', ...segments] }) {
    const shared = SharedRepositoryRecord.safeParse(content).data
    if (shared?.bundle === undefined) return shared && EMPTY_BUCKET_RECORD_SUMMARY
    const { digest, size, at } = shared.bundle
    const path = segments.join('/')
    const item = formatRepositoryAddress({ host: origin, path } as RepositoryAddress)
    const releaseTags = Object.keys(shared.releases).length
    const row = { item, origin, path, size, releaseTags, movedTags: [], cachedAt: new Date(at).toISOString() }
    return { rows: [row], otherBlobs: [digest] }
  },
}
