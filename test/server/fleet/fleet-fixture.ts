import { randomUUID } from 'node:crypto'
import { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { zipSync } from 'fflate'
import type { Bucket } from '../../../src/server/store/bucket/bucket.ts'
import { openBucket } from '../../../src/server/store/bucket/open-bucket.ts'
import {
  type InProcessTestMirror,
  NO_PUBLIC_ROOTS_ENV,
  type SpawnedMirror,
  spawnMirror,
  startMirror,
  type TestMirror,
  type TestMirrorOptions,
} from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { bufferBody } from '../../fixtures/origin/reply.ts'
import { PROGRAM_ENTRY_POINT } from '../../programs.ts'
import { type BucketFaultProxy, type BucketServer, startBucketFaultProxy } from './bucket-fault-proxy.ts'
import { TEST_AWS_ENV, TEST_BUCKET_NAME } from './s3-server.ts'

export const FLEET_SHARED_KEY = 'the-key-of-the-fleet-in-these-tests-0123456789'
export const WIDGET_PROVIDER = 'acme/widget'
export const NET_MODULE = 'acme/net/aws'
export const LINUX_PLATFORM = 'linux_amd64'

/** How a replica differs from the others. */
export interface TestReplicaOptions extends Partial<TestMirrorOptions> {
  /** Settings in the `shared` section. */
  readonly shared?: Record<string, unknown>
  /** The initial fault on its link to the bucket. */
  readonly fault?: BucketFaultProxy['fault']
  /** Only for `spawn`: how far ahead the process's `Date` is. */
  readonly clockAheadMs?: number
}

/** A mirror with its own link to the bucket. It speaks plain HTTP, as behind a load balancer. */
export type TestReplica<Mirror = TestMirror> = Mirror & { readonly link: BucketFaultProxy }

/** An origin, a new prefix in a bucket, and the replicas that a test adds. Disposing of it stops them all. */
export class TestFleet implements AsyncDisposable {
  readonly origin: TestOrigin
  /** Direct access, without the key. */
  readonly bucket: Bucket
  readonly isOnAzure: boolean
  readonly #server: BucketServer
  readonly #prefix: string
  readonly #started = new AsyncDisposableStack()

  private constructor(server: BucketServer, prefix: string, origin: TestOrigin, bucket: Bucket) {
    this.isOnAzure = server.azure !== undefined
    this.#server = server
    this.#prefix = prefix
    this.origin = this.#started.use(origin)
    this.bucket = this.#started.use(bucket)
  }

  static async open(server: BucketServer): Promise<TestFleet> {
    const { port, azure } = server
    const bucket = `${TEST_BUCKET_NAME}/${randomUUID()}`
    const endpoint = `http://127.0.0.1:${port}/${azure?.account ?? ''}`
    const direct = await openBucket({ bucket, endpoint, ...(azure && { azure }) })
    return new TestFleet(server, bucket, await startOrigin(), direct)
  }

  /** Opens the bucket again, through a link that can fail. */
  async connect(): Promise<{ bucket: Bucket; link: BucketFaultProxy }> {
    const { link, settings } = await this.#openLink()
    return { bucket: this.#started.use(await openBucket(settings)), link }
  }

  /** Starts a replica inside this process. */
  start(options: TestReplicaOptions = {}): Promise<TestReplica<InProcessTestMirror>> {
    return this.#add(startMirror, options)
  }

  /** Starts a replica as a process. */
  spawn({ clockAheadMs, ...options }: TestReplicaOptions = {}): Promise<TestReplica<SpawnedMirror>> {
    const variables = Object.entries({ ...TEST_AWS_ENV, ...NO_PUBLIC_ROOTS_ENV }).map(
      ([name, value]) => `${name}=${value}`,
    )
    const clock = clockAheadMs === undefined ? [] : ['--import', shiftedClock(clockAheadMs)]
    return this.#add(spawnMirror, {
      program: ['env', ...variables, process.execPath, ...clock, PROGRAM_ENTRY_POINT],
      ...options,
    })
  }

  /** The names of the objects below a prefix. */
  async objects(prefix = ''): Promise<string[]> {
    return await Array.fromAsync(this.bucket.list(prefix), ({ name }) => name)
  }

  /** The text of an object; empty if there is none. */
  async read(name: string): Promise<string> {
    return (await this.bucket.read(name))?.text ?? ''
  }

  /** Writes an object directly, as someone without the fleet's key could. */
  async overwrite(name: string, text: string | Buffer): Promise<void> {
    await this.bucket.upload(name, { size: Buffer.byteLength(text), read: () => Readable.from([Buffer.from(text)]) })
  }

  /** Deletes all objects. Any record that a replica creates afterward is newer than the deleted one. */
  async emptyBucket(): Promise<void> {
    for (const name of await this.objects()) await this.bucket.delete(name)
    // Records are ordered by the clock of the bucket, which counts seconds.
    await sleep(1_100)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#started.disposeAsync()
  }

  async #openLink() {
    const { azure } = this.#server
    const link = this.#started.use(await startBucketFaultProxy(this.#server))
    return { link, settings: { bucket: this.#prefix, endpoint: link.endpoint, ...(azure && { azure }) } }
  }

  async #add<Mirror extends TestMirror>(
    start: (options: TestMirrorOptions) => Promise<Mirror>,
    options: TestReplicaOptions,
  ): Promise<TestReplica<Mirror>> {
    const { link, settings } = await this.#openLink()
    link.fault = options.fault
    const shared = {
      ...settings,
      key: FLEET_SHARED_KEY,
      syncEvery: '500ms',
      ...options.shared,
    }
    const config = { listen: { port: 0, tls: 'off' }, shared, ...options.config }
    return Object.assign(this.#started.use(await start({ origin: this.origin, ...options, config })), { link })
  }
}

/** Publishes a version of {@link NET_MODULE} with this text in `main.tf`. */
export function publishNetModule(origin: TestOrigin, version: string, text = `# ${version}\n`): void {
  const body = bufferBody(Buffer.from(zipSync({ 'main.tf': Buffer.from(text) })))
  origin.page(REGISTRY_HOST, `/files/net-${version}.zip`, { status: 200, headers: {}, body })
  origin.publishModule({ module: NET_MODULE, version, location: `https://${REGISTRY_HOST}/files/net-${version}.zip` })
}

function shiftedClock(aheadMs: number): string {
  const code = `const Real = Date, now = () => Real.now() + ${aheadMs}
    globalThis.Date = new Proxy(Real, {
      construct: (_, args, target) => Reflect.construct(Real, args.length === 0 ? [now()] : args, target),
      get: (_, name) => (name === 'now' ? now : Real[name]),
    })`
  return `data:text/javascript,${encodeURIComponent(code)}`
}
