import { type ClientRequestArgs, Agent as HttpAgent } from 'node:http'
import { Agent as HttpsAgent } from 'node:https'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { SecureContext } from 'node:tls'
import { S3Client } from '@aws-sdk/client-s3'
import { loadConfig, NODE_REGION_CONFIG_FILE_OPTIONS, NODE_REGION_CONFIG_OPTIONS } from '@smithy/core/config'

/** Only requests for credentials can reach this timeout, because bucket requests have shorter timeouts. */
const SOCKET_TIMEOUT_MS = 40_000
/** The SDK's default of 50 sockets would let leases and records wait behind archives. */
const AGENT_OPTIONS = { keepAlive: true, maxSockets: 512 }

/** How connections are made. By default they are direct, and trust the CAs of Node.js. */
export interface S3NetworkOptions {
  /** Opens a TCP connection; undefined for a direct one. */
  readonly dial?: (host: string, port: number) => Promise<Socket> | undefined
  /** Called for each TLS connection. */
  readonly trust?: () => SecureContext
}

/**
 * The SDK finds the credentials itself: in the environment, a profile, a web identity, or the role of the pod or
 * machine.
 */
export interface S3ConnectionSettings {
  /** `BUCKET` or `BUCKET/PREFIX`. */
  readonly bucket: string
  readonly endpoint?: string
  readonly region?: string
  readonly addressingStyle?: 'path' | 'virtual'
  readonly encryption?: 'AES256' | 'aws:kms' | 'aws:kms:dsse'
  readonly kmsKeyId?: string
  /** Also used for STS. */
  readonly network?: S3NetworkOptions
}

/** The caller sets a time limit for each request, and destroys the client. */
export function createS3Client({ endpoint, region, addressingStyle, network = {} }: S3ConnectionSettings): S3Client {
  return new S3Client({
    ...(endpoint !== undefined && { endpoint }),
    forcePathStyle: addressingStyle === undefined ? endpoint !== undefined : addressingStyle === 'path',
    region: region ?? loadRegion(),
    maxAttempts: 2,
    // Servers other than AWS reject the CRC32 trailers that the SDK sends by default.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    // With it, the SDK uploads through an agent of its own, without our CAs and proxy.
    expectContinueHeader: false,
    requestHandler: { ...createAgents(network), socketTimeout: SOCKET_TIMEOUT_MS },
    // By default it writes warnings to the console, between the JSON lines of the log.
    logger: { debug() {}, info() {}, warn() {}, error() {} },
  })
}

/** The SDK's own lookup ends at the EC2 metadata service, which a mirror outside AWS must not contact. */
function loadRegion(): () => Promise<string> {
  return loadConfig(
    {
      ...NODE_REGION_CONFIG_OPTIONS,
      environmentVariableSelector: (env) => env.AWS_REGION || env.AWS_DEFAULT_REGION || undefined,
      default: 'us-east-1',
    },
    NODE_REGION_CONFIG_FILE_OPTIONS,
  )
}

/** Connection pools for the SDK. The client that gets them destroys them. */
function createAgents({ dial, trust }: S3NetworkOptions): { httpAgent: HttpAgent; httpsAgent: HttpsAgent } {
  const [httpAgent, httpsAgent] = [new HttpAgent(AGENT_OPTIONS), new HttpsAgent(AGENT_OPTIONS)]
  for (const agent of [httpAgent, httpsAgent]) {
    const createConnection = agent.createConnection.bind(agent)
    const open = (options: ClientRequestArgs & { socket?: Socket }) =>
      agent === httpAgent
        ? (options.socket ?? createConnection(options))
        : createConnection({ ...options, ...(trust && { secureContext: trust() }) })
    agent.createConnection = (options, done) => {
      const dialing = dial?.(options.host ?? '', Number(options.port))
      if (dialing === undefined) return open(options)
      dialing
        .then((socket) => open({ ...options, socket }))
        .then(
          (stream) => done?.(null, stream as Duplex),
          (error: Error) => done?.(error, undefined as never),
        )
      return undefined
    }
  }
  return { httpAgent, httpsAgent }
}
