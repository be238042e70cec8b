import { startMirror, type TestMirror, type TestMirrorOptions } from '../../../fixtures/mirror-fixture.ts'
import { getMirrorIpUrl } from '../../../fixtures/module-client.ts'
import { TestFleet } from '../../fleet/fleet-fixture.ts'
import { startRoundRobinBalancer } from '../../fleet/round-robin.ts'
import { startS3Server } from '../../fleet/s3-server.ts'

/** One side of an air gap: a single mirror, or a fleet. */
export interface MirrorSite extends AsyncDisposable {
  /** The URL for clients, and the CA that they must trust. */
  readonly url: string
  readonly caPem: string
  /** Where commands can go. A single mirror is its only replica. */
  readonly replicas: readonly TestMirror[]
}

export async function startSingleSite(options: TestMirrorOptions): Promise<MirrorSite> {
  const mirror = await startMirror(options)
  return {
    url: getMirrorIpUrl(mirror),
    caPem: mirror.caPem,
    replicas: [mirror],
    [Symbol.asyncDispose]: () => mirror[Symbol.asyncDispose](),
  }
}

/** Starts three replicas behind a load balancer, with their own MinIO server. */
export async function startFleetSite(options: TestMirrorOptions): Promise<MirrorSite> {
  await using started = new AsyncDisposableStack()
  const fleet = started.use(await TestFleet.open(started.use(await startS3Server('minio'))))
  const replicas = [await fleet.start(options), await fleet.start(options), await fleet.start(options)]
  const { url, caPem } = started.use(await startRoundRobinBalancer(replicas))
  return Object.assign(started.move(), { url, caPem, replicas })
}
