import { once } from 'node:events'
import { Agent, request } from 'node:https'
import { Worker } from 'node:worker_threads'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { createTestCa } from '../../fixtures/tls-fixture.ts'
import { type FakeSiteHandler, startMetadataOnlyOrigin } from './metadata-origin.ts'

/** The hosts that download metadata links to, besides the registries. */
const DOWNLOAD_HOSTS = ['github.com', 'releases.hashicorp.com', 'releases.example.com']

export interface MirrorJsonResponse {
  readonly status: number
  // biome-ignore lint/suspicious/noExplicitAny: tests look into documents whose shape is what they test
  readonly json: any
}

/** A real mirror in front of a metadata-only origin, and a keep-alive client. */
export interface RegistryDataMirror extends AsyncDisposable {
  readonly mirror: TestMirror
  /** Requests a path below the base URL of the network mirror, e.g. `HOST/NAMESPACE/TYPE/index.json`. */
  fetchJson(path: string): Promise<MirrorJsonResponse>
}

export interface RegistryDataMirrorOptions {
  /** The registries that the mirror may query. */
  readonly hosts: readonly string[]
  /** Configuration of origins, by host. */
  readonly origins?: Record<string, Record<string, unknown>>
}

/** The site runs in this thread. */
export async function startMirrorForFakeSite(site: FakeSiteHandler, options: RegistryDataMirrorOptions) {
  await using opened = new AsyncDisposableStack()
  const authority = await createTestCa()
  const certificate = await authority.issue([...options.hosts, ...DOWNLOAD_HOSTS])
  const origin = opened.use(await startMetadataOnlyOrigin(site, certificate))
  const registry = opened.use(await openMirror({ ...options, ...origin, caPem: authority.caPem }))
  const resources = opened.move()
  return {
    mirror: registry.mirror,
    requestCounts: origin.requestCounts,
    fetchJson: (path: string) => registry.fetchJson(path),
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

/** The origin serves the whole data set from a worker thread. */
export async function startMirrorForDataSet(host: string): Promise<RegistryDataMirror> {
  await using opened = new AsyncDisposableStack()
  const authority = await createTestCa()
  const certificate = await authority.issue([host, ...DOWNLOAD_HOSTS])
  const worker = new Worker(new URL('./registry-origin-worker.ts', import.meta.url), {
    workerData: { host, certificate },
  })
  opened.defer(async () => {
    const ended = once(worker, 'exit')
    worker.postMessage('end')
    await ended
  })
  const [{ address, proxy }] = await once(worker, 'message')
  const registry = opened.use(await openMirror({ hosts: [host], address, proxy, caPem: authority.caPem }))
  const resources = opened.move()
  return {
    mirror: registry.mirror,
    fetchJson: (path) => registry.fetchJson(path),
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

async function openMirror(
  options: RegistryDataMirrorOptions & { address: string; proxy: string; caPem: string },
): Promise<RegistryDataMirror> {
  const { hosts, address, proxy, caPem, origins = {} } = options
  const mirror = await startMirror({
    origin: { hosts, address, caPem },
    config: {
      upstream: { proxy, caFile: './origin-ca.pem', retries: 0 },
      // A run may take minutes, and expiry is not under test.
      freshness: { versions: '1h' },
      log: { format: 'json', level: 'info' },
      origins,
    },
  })
  const agent = new Agent({ keepAlive: true, ca: mirror.caPem, maxSockets: 64 })
  return {
    mirror,
    fetchJson: (path) => get(`/providers/${path}`, { port: new URL(mirror.url).port, agent }),
    async [Symbol.asyncDispose]() {
      agent.destroy()
      await mirror[Symbol.asyncDispose]()
    },
  }
}

function get(path: string, { port, agent }: { port: string; agent: Agent }): Promise<MirrorJsonResponse> {
  return new Promise((resolve, reject) => {
    const outgoing = request(
      { host: '127.0.0.1', servername: 'localhost', port, path, agent, headers: { host: `localhost:${port}` } },
      (response) => {
        const chunks: Buffer[] = []
        response.on('data', (chunk: Buffer) => chunks.push(chunk))
        response.on('error', reject)
        response.on('end', () => {
          resolve({ status: response.statusCode ?? 0, json: JSON.parse(Buffer.concat(chunks).toString()) })
        })
      },
    )
    outgoing.on('error', reject)
    outgoing.end()
  })
}
