import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { blobObjectName } from '../../src/server/store/bucket/bucket-blobs.ts'
import type { TestMirror } from '../fixtures/mirror-fixture.ts'
import { LINUX_PLATFORM, TestFleet, WIDGET_PROVIDER } from '../server/fleet/fleet-fixture.ts'
import { startS3Server } from '../server/fleet/s3-server.ts'

/**
 * Measures, on MinIO, how much longer clients wait for an uncached archive at a second replica than at the replica that
 * fetches it. Run it with `npx -c 'node test/bench/fleet.ts'`.
 */

const ARCHIVE_BYTES = 100_000_000
const ORIGIN_BYTES_PER_SECOND = 20_000_000
const ROUNDS = 5

await using s3 = await startS3Server('minio')
await using fleet = await TestFleet.open(s3)
const shared = { endpoint: `http://127.0.0.1:${s3.port}`, syncEvery: '5s' }
const [holder, follower] = await Promise.all([fleet.spawn({ shared }), fleet.spawn({ shared })])

for (let round = 0; round < ROUNDS; round++) {
  const provider = `${WIDGET_PROVIDER}-${randomUUID()}`
  const release = await fleet.origin.publish({
    provider,
    version: '1.0.0',
    platforms: [LINUX_PLATFORM],
    archiveBytes: ARCHIVE_BYTES + round,
  })
  using slow = fleet.origin.fault({ kind: 'archive' }, { trickle: ORIGIN_BYTES_PER_SECOND })
  const firstByteAt = async (replica: TestMirror): Promise<number> => {
    const { status } = await replica.archive(provider, '1.0.0', LINUX_PLATFORM, { headers: { range: 'bytes=0-0' } })
    if (status !== 206) throw new Error(`the archive came with status ${status}`)
    return performance.now()
  }
  const fetching = firstByteAt(holder)
  while (slow.hitCount === 0) await sleep(10)
  const startedAt = performance.now()
  const following = firstByteAt(follower)
  const fetchMs = (await fetching) - startedAt
  while ((await fleet.bucket.stat(blobObjectName(release.package(LINUX_PLATFORM).sha256))) === undefined)
    await sleep(50)
  const [inBucket, atFollower] = [performance.now(), await following].map((at) =>
    ((at - startedAt) / fetchMs).toFixed(2),
  )
  console.log(
    `fetch ${Math.round(fetchMs)} ms; in the bucket after ${inBucket} x; at the other replica after ${atFollower} x`,
  )
}
