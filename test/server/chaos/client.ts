import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { Agent as HttpsAgent, request } from 'node:https'
import type { TimeSpan } from './timeline.ts'

export interface ChaosRequestOptions {
  readonly method?: string
  readonly headers?: Record<string, string>
  /** Disconnects after this many bytes of the body. With 0, right after the headers. */
  readonly leaveAfterBytes?: number
  /** Disconnects after this time. */
  readonly leaveAfterMs?: number
  /** Waits this long before it reads the body. */
  readonly pauseMs?: number
}

export interface ChaosResponse {
  readonly span: TimeSpan
  /** 0 if there was no response. */
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: Buffer
  /** The body arrived completely. */
  readonly whole: boolean
  /** The client broke the connection itself. */
  readonly left: boolean
  /** What broke the connection, if anything did. */
  readonly trouble: string | undefined
}

/** A keep-alive client for one run of the mirror process. The caller closes it. */
export class ChaosHttpClient {
  readonly #agent: HttpsAgent
  readonly #port: number
  readonly #caPem: string

  constructor(url: string, caPem: string) {
    this.#port = Number(new URL(url).port)
    this.#caPem = caPem
    this.#agent = new HttpsAgent({ keepAlive: true, maxSockets: 64 })
  }

  /** Sends a path exactly as given. Never rejects: errors are part of the result. */
  request(path: string, options: ChaosRequestOptions = {}): Promise<ChaosResponse> {
    const from = performance.now()
    const chunks: Buffer[] = []
    let response: IncomingMessage | undefined
    let left = false
    return new Promise((resolve) => {
      const finish = (trouble?: string): void => {
        resolve({
          span: { from, to: performance.now() },
          status: response?.statusCode ?? 0,
          headers: response?.headers ?? {},
          body: Buffer.concat(chunks),
          whole: response?.complete === true,
          left,
          trouble,
        })
      }
      const leave = (): void => {
        left = true
        sent.destroy()
        finish('the client left')
      }
      const sent = request({
        host: '127.0.0.1',
        servername: 'localhost',
        port: this.#port,
        path,
        method: options.method ?? 'GET',
        ca: this.#caPem,
        agent: this.#agent,
        headers: { host: `localhost:${this.#port}`, ...options.headers },
      })
      const timer = options.leaveAfterMs === undefined ? undefined : setTimeout(leave, options.leaveAfterMs)
      sent.once('close', () => clearTimeout(timer))
      sent.on('error', (error) => finish(String(error)))
      sent.once('response', (incoming) => {
        response = incoming
        incoming.on('error', (error) => finish(String(error)))
        incoming.once('close', () => finish(incoming.complete ? undefined : 'the body broke off'))
        const read = (): void => {
          let received = 0
          incoming.on('data', (chunk: Buffer) => {
            chunks.push(chunk)
            received += chunk.length
            if (options.leaveAfterBytes !== undefined && received >= options.leaveAfterBytes) leave()
          })
        }
        if (options.leaveAfterBytes === 0) leave()
        else if (options.pauseMs === undefined) read()
        else setTimeout(read, options.pauseMs)
      })
      sent.end()
    })
  }

  /** Connections that are open, used or idle. */
  get connections(): number {
    const count = (sockets: NodeJS.ReadOnlyDict<unknown[]>): number =>
      Object.values(sockets).reduce((sum, each) => sum + (each?.length ?? 0), 0)
    return count(this.#agent.sockets) + count(this.#agent.freeSockets)
  }

  close(): void {
    this.#agent.destroy()
  }
}
