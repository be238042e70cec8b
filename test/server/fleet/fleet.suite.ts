import { afterAll, beforeAll, describe } from 'vitest'
import { describeFetching } from './fetching.suite.ts'
import { TestFleet } from './fleet-fixture.ts'
import { describeJobs } from './jobs.suite.ts'
import { describeOutages } from './outages.suite.ts'
import { describeRestarts } from './restarts.suite.ts'
import { type Engine, hasEngine, type LocalServer, startS3 } from './s3-server.ts'
import { describeStore } from './store.suite.ts'
import { describeTampering } from './tampering.suite.ts'

/** Starts an S3 server for the enclosing tests. Returns a function that opens a fleet on it. */
export function useEngine(engine: Engine): () => Promise<TestFleet> {
  let s3: LocalServer
  beforeAll(async () => {
    s3 = await startS3(engine)
  })
  afterAll(() => s3?.[Symbol.asyncDispose]())
  return () => TestFleet.open(s3)
}

/** Everything that must hold on every S3 server. */
export function describeFleet(engine: Engine): void {
  describe.runIf(hasEngine(engine))(`a fleet on ${engine}`, () => {
    const openFleet = useEngine(engine)
    describeStore(openFleet)
    // The long race takes a minute on each server, so only `npm run test:large` runs it.
    const isLong = process.env.HEAVY !== undefined
    describeFetching(openFleet, isLong ? { providers: 100, modules: 30 } : { providers: 16, modules: 4 })
    // The rest tests the mirror's logic more than the server's, so one server is enough for CI.
    if (engine !== 'minio' && !isLong) return
    describeOutages(openFleet)
    describeTampering(openFleet)
    describeJobs(openFleet)
    describeRestarts(openFleet)
  })
}
