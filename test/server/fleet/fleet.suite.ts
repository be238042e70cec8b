import { afterAll, beforeAll, describe } from 'vitest'
import { describeBucket } from './bucket.suite.ts'
import type { BucketServer } from './bucket-fault-proxy.ts'
import { describeFleetFetching } from './fetching.suite.ts'
import { TestFleet } from './fleet-fixture.ts'
import { describeFleetJobTakeover } from './jobs.suite.ts'
import { describeBucketOutages } from './outages.suite.ts'
import { describeReplicaRestarts } from './restarts.suite.ts'
import { isS3ServerAvailable, type S3ServerKind, startS3Server } from './s3-server.ts'
import { describeFleetStore } from './store.suite.ts'
import { describeBucketTampering } from './tampering.suite.ts'

/** Starts a server for the enclosing tests. Returns a function that opens a fleet on it. */
export function useFleetServer(start: () => Promise<BucketServer>): () => Promise<TestFleet> {
  let server: BucketServer
  beforeAll(async () => {
    server = await start()
  })
  afterAll(() => server?.[Symbol.asyncDispose]())
  return () => TestFleet.open(server)
}

export function useFleetS3Server(engine: S3ServerKind): () => Promise<TestFleet> {
  return useFleetServer(() => startS3Server(engine))
}

/** Everything that must hold on every S3 server. */
export function describeFleetOnS3Server(engine: S3ServerKind): void {
  describe.runIf(isS3ServerAvailable(engine))(`a fleet on ${engine}`, () => {
    const openFleet = useFleetS3Server(engine)
    describeBucket(openFleet)
    describeFleetScenarios(openFleet)
  })
}

/** What a fleet does on any bucket. */
export function describeFleetScenarios(openFleet: () => Promise<TestFleet>): void {
  describeFleetStore(openFleet)
  // The long race takes a minute or two on each server, so only `npm run test:large` runs it.
  const isLong = process.env.HEAVY !== undefined
  describeFleetFetching(openFleet, isLong ? { providers: 32, modules: 16 } : { providers: 8, modules: 2 })
  describeBucketOutages(openFleet)
  describeBucketTampering(openFleet)
  describeFleetJobTakeover(openFleet)
  describeReplicaRestarts(openFleet)
}
