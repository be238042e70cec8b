import { createServer as createHttpServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import type { AddressInfo, Socket } from 'node:net'
import { MirrorError } from '../../../src/base/errors.ts'
import { silentLog } from '../../../src/base/log.ts'
import { createOriginClient, type OriginClientOptions } from '../../../src/server/upstream/http/origin-client.ts'
import type { OriginClient } from '../../../src/server/upstream/http-client.ts'
import type { ArchiveDownloadStream } from '../../../src/server/upstream/provider-upstream.ts'
import type { Hostname } from '../../../src/terraform/protocol/hostname.ts'
import { createTestCa, type TestCa } from '../../fixtures/tls-fixture.ts'

export type TestRequestHandler = (request: IncomingMessage, response: ServerResponse) => void

/** A server on loopback that records its requests. */
export interface RecordingHttpServer extends AsyncDisposable {
  readonly port: number
  readonly requests: IncomingMessage[]
  readonly sockets: Set<Socket>
  handler: TestRequestHandler
}

export const TEST_CERTIFICATE_NAMES = [
  'registry.test.example',
  'cdn.test.example',
  'other.test.example',
  'localhost',
  '127.0.0.1',
]
export const TEST_ORIGIN_HOST = 'registry.test.example'

let sharedCa: Promise<TestCa> | undefined
/** One CA for all tests of a file. */
export function getSharedTestCa(): Promise<TestCa> {
  sharedCa ??= createTestCa()
  return sharedCa
}

export async function startRecordingServer(
  handler: TestRequestHandler,
  options: { http?: boolean; certificateNames?: string[]; authority?: TestCa } = {},
): Promise<RecordingHttpServer> {
  const issuer = options.authority ?? (await getSharedTestCa())
  const listener: TestRequestHandler = (request, response) => {
    running.requests.push(request)
    running.handler(request, response)
  }
  const server = options.http
    ? createHttpServer(listener)
    : createHttpsServer(await issuer.issue(options.certificateNames ?? TEST_CERTIFICATE_NAMES), listener)
  const sockets = new Set<Socket>()
  server.on('connection', (socket: Socket) => {
    sockets.add(socket)
    socket.on('close', () => sockets.delete(socket)).on('error', () => undefined)
  })
  server.on('tlsClientError', () => undefined)
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const running: RecordingHttpServer = {
    port: (server.address() as AddressInfo).port,
    requests: [],
    sockets,
    handler,
    async [Symbol.asyncDispose]() {
      server.close()
      for (const socket of sockets) socket.destroy()
    },
  }
  return running
}

export interface ObservedUpstreamEvents {
  responses: { host: string; status: number | 'error' }[]
  /** Requests whose responses are not complete. */
  inFlight: number
  received: number
  retried: string[]
}

export type TestOriginClient = OriginClient & AsyncDisposable & { readonly observed: ObservedUpstreamEvents }

/** The settings of `registry.test.example`, which resolves nowhere unless it gets an `address`. */
export async function createTestOriginOptions(overrides: Partial<OriginClientOptions>): Promise<OriginClientOptions> {
  return {
    hostname: TEST_ORIGIN_HOST as Hostname,
    allowHttp: false,
    allowPrivateAddresses: false,
    ca: [(await getSharedTestCa()).caPem],
    hosts: new Map(),
    userAgent: 'Terramirror/test',
    terraformVersion: '1.11.4',
    instanceId: 'instance-1',
    connectTimeoutMs: 15_000,
    idleTimeoutMs: 15_000,
    metadataTimeoutMs: 8_000,
    minBytesPerSecond: 0,
    retries: 2,
    concurrency: 8,
    random: () => 0,
    observer: { sending() {}, responded() {}, received() {}, retried() {} },
    log: silentLog(),
    ...overrides,
  }
}

/** A client of `registry.test.example` at `server`. A test of a time limit sets its own. */
export async function createTestOriginClient(
  server: RecordingHttpServer | undefined,
  overrides: Partial<OriginClientOptions> = {},
): Promise<TestOriginClient> {
  const observed: ObservedUpstreamEvents = { responses: [], inFlight: 0, received: 0, retried: [] }
  const options = await createTestOriginOptions({
    ...(server && { address: { host: '127.0.0.1', port: server.port } }),
    observer: {
      sending: (_host, change) => {
        observed.inFlight += change
      },
      responded: (host, status) => observed.responses.push({ host, status }),
      received: (_host, bytes) => {
        observed.received += bytes
      },
      retried: (_host, reason) => observed.retried.push(reason),
    },
    ...overrides,
  })
  const client = createOriginClient(options)
  return {
    observed,
    fetchMetadata: (request) => client.fetchMetadata(request),
    openArchive: (request) => client.openArchive(request),
    close: () => client.close(),
    [Symbol.asyncDispose]: () => client.close(),
  }
}

export function metadataRequest(url: string, overrides: { trusted?: boolean; maxBytes?: number; ms?: number } = {}) {
  const { trusted = false, maxBytes = 1_000_000, ms = 20_000 } = overrides
  return { url, signal: AbortSignal.timeout(ms), hops: [], maxBytes, trusted }
}

export function archiveRequest(url: string, overrides: { maxBytes?: number; ms?: number } = {}) {
  const { maxBytes = 1_000_000_000, ms = 100_000 } = overrides
  return { url, signal: AbortSignal.timeout(ms), hops: [], maxBytes }
}

/** The MirrorError that a promise fails with. */
export async function catchMirrorError(promise: Promise<unknown>): Promise<MirrorError> {
  try {
    await promise
  } catch (error) {
    if (error instanceof MirrorError) return error
    throw error
  }
  throw new Error('it did not fail')
}

/** Reads an archive to its end and handles `restart`. */
export async function readArchiveStream(stream: ArchiveDownloadStream): Promise<{ bytes: Buffer; restarts: number }> {
  let chunks: Buffer[] = []
  let restarts = 0
  for await (const chunk of stream) {
    if (chunk.kind === 'bytes') {
      chunks.push(chunk.bytes)
    } else {
      chunks = []
      restarts += 1
    }
  }
  return { bytes: Buffer.concat(chunks), restarts }
}
