import { expect, test } from 'vitest'
import type { BlobStore } from '../../../../src/server/store/blob-store.ts'
import { publishTestArchive, requestTestArchive, waitForH1Record } from '../../../fixtures/cached-archive.ts'
import { FullDiskSimulator } from '../../../fixtures/full-disk.ts'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'

test('the first client gets an archive before the mirror reads it again to compute its h1', async () => {
  await using origin = await startOrigin()
  const { sha256 } = await publishTestArchive(origin)
  const events: string[] = []
  const wrapBlobs = (blobs: BlobStore) => ({
    ...new FullDiskSimulator('put').wrap(blobs),
    async open(digest: string) {
      const blob = await blobs.open(digest)
      if (blob === undefined || events.includes('hash')) return blob
      const read = blob.read.bind(blob)
      blob.read = (...args) => read(...args).finally(() => events.push('send'))
      return blob
    },
    localFile(digest: string) {
      events.push('hash')
      return blobs.localFile(digest)
    },
  })
  await using mirror = await startMirror({ origin, wrapBlobs })
  await requestTestArchive(mirror)
  await waitForH1Record(mirror, sha256)
  expect(events.join()).toMatch(/^(?:send,)+hash$/)
})
