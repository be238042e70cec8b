import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { expectAdminSuccess } from './fleet-client.ts'
import { TestFleet } from './fleet-fixture.ts'
import { createMemoryS3 } from './memory-s3.ts'
import { startLoopbackHttpServer, TEST_BUCKET_NAME } from './s3-server.ts'

/** A fleet whose S3 server has a clock that the test can advance. */
export async function openFleetWithClock() {
  const [objects, opened] = [createMemoryS3(TEST_BUCKET_NAME), new AsyncDisposableStack()]
  let aheadMs = 0
  const s3 = opened.use(
    await startLoopbackHttpServer((request, response) =>
      objects(request, response.setHeader('date', new Date(Date.now() + aheadMs).toUTCString())),
    ),
  )
  const fleet = opened.use(await TestFleet.open(s3))
  async function advance(ms: number, replica: TestMirror): Promise<void> {
    aheadMs += ms
    // Any request to the bucket sets the clock of a replica.
    await expectAdminSuccess(replica, 'GET /jobs')
  }
  return Object.assign(opened, { fleet, advance })
}
