import { type ClientRequestArgs, Agent as HttpAgent } from 'node:http'
import { Agent as HttpsAgent } from 'node:https'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { SecureContext } from 'node:tls'

/** The SDK's default of 50 sockets would let leases and records wait behind archives. */
const AGENT_OPTIONS = { keepAlive: true, maxSockets: 512 }

/** How connections are made. By default they are direct, and trust the CAs of Node.js. */
export interface S3Network {
  /** Opens a TCP connection; undefined for a direct one. */
  readonly dial?: (host: string, port: number) => Promise<Socket> | undefined
  /** Called for each TLS connection. */
  readonly trust?: () => SecureContext
}

/** Connection pools for the SDK. The client that gets them destroys them. */
export function createAgents({ dial, trust }: S3Network): { httpAgent: HttpAgent; httpsAgent: HttpsAgent } {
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
