import { Agent, type Dispatcher, request } from 'undici'
import type { KubeConnectionConfig } from './connection-config.ts'

const REQUEST_TIMEOUT_MS = 30_000
const MAX_RETRY_AFTER_MS = 300_000

/** The API server rejected a request. Callers in this directory retry or log it, so it never reaches a client. */
export class ApiError extends Error {
  readonly status: number
  /** How long the server asks us to wait, at most five minutes; 0 if it does not ask. */
  readonly retryAfterMs: number

  constructor(status: number, message: string, retryAfterSeconds = 0) {
    super(`the API server returned ${status}: ${message}`)
    this.status = status
    this.retryAfterMs = Math.min(1000 * retryAfterSeconds || 0, MAX_RETRY_AFTER_MS)
  }
}

export function isKubeErrorWithStatus(error: unknown, ...statuses: number[]): boolean {
  return error instanceof ApiError && statuses.includes(error.status)
}

/** The minimum wait before the next request after this error. */
export function getKubeRetryAfterMs(error: unknown): number {
  return error instanceof ApiError ? error.retryAfterMs : 0
}

/** A request to the API server. The body of a PATCH is a JSON merge patch. */
export interface KubeApiRequest {
  readonly method: 'GET' | 'POST' | 'PATCH' | 'DELETE'
  readonly path: string
  readonly body?: unknown
}

/** JSON requests to the Kubernetes API. Disposing it aborts those that are still running. */
export class KubeApiClient implements AsyncDisposable {
  readonly #config: KubeConnectionConfig
  readonly #agent: Agent

  constructor(config: KubeConnectionConfig) {
    this.#config = config
    // With one connection for each watch, a dead connection stalls nothing else.
    this.#agent = new Agent({ connect: config.tls, allowH2: false, headersTimeout: REQUEST_TIMEOUT_MS })
  }

  /**
   * The parsed response.
   * @throws ApiError, or the error of the connection
   */
  async send<T>(apiRequest: KubeApiRequest): Promise<T> {
    const body = await this.#open(apiRequest, { bodyTimeout: REQUEST_TIMEOUT_MS })
    return (await body.json()) as T
  }

  /**
   * Yields each parsed line of a watch.
   * @throws the same errors as `send`, and after `idleMs` without data
   */
  async *stream<T>(path: string, idleMs: number, signal: AbortSignal): AsyncGenerator<T> {
    const decoder = new TextDecoder()
    let rest = ''
    for await (const chunk of await this.#open({ method: 'GET', path }, { bodyTimeout: idleMs, signal })) {
      const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n')
      rest = lines.pop() ?? ''
      for (const line of lines) yield JSON.parse(line)
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#agent.destroy()
  }

  async #open(
    { method, path, body }: KubeApiRequest,
    limits: { bodyTimeout: number; signal?: AbortSignal },
  ): Promise<Dispatcher.ResponseData['body']> {
    const token = await this.#config.readToken()
    const response = await request(this.#config.server + path, {
      ...limits,
      dispatcher: this.#agent,
      method,
      headers: {
        accept: 'application/json',
        'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
        'user-agent': 'terramirror-gateway',
        ...(token && { authorization: `Bearer ${token}` }),
      },
      body: body === undefined ? null : JSON.stringify(body),
    })
    if (response.statusCode < 300) return response.body
    const status = (await response.body.json().catch(() => null)) as { message?: string } | null
    throw new ApiError(
      response.statusCode,
      status?.message ?? 'no reason given',
      Number(response.headers['retry-after']),
    )
  }
}
