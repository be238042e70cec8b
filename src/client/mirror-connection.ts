import type { Agent, IncomingMessage } from 'node:http'
import { MirrorError } from '../errors.ts'
import { CLIENT_PROFILE_PATH, ClientProfile, RELATIVE_LINKS_HEADER } from '../protocol/client-profile.ts'
import { createAgent, type HttpRequest, parseJsonObject, readBody, sendRequest } from './http-request.ts'

const FETCH_LIMIT_MS = 30_000

/** The user agent of the requests that the commands make themselves. */
export const OWN_USER_AGENT = 'Terramirror-Client'

/** How to reach a mirror. */
export interface MirrorEndpoint {
  /** Ends with `/`. */
  readonly url: URL
  /** The only CA certificates to trust, as PEM. Undefined for those of Node.js. */
  readonly ca?: string[] | undefined
  /** Called for every request, so that a token can be renewed. */
  readonly getToken?: (() => Promise<string | undefined>) | undefined
}

/** The public API of one mirror, with the caller's credentials. Disposing of it closes all connections. */
export class MirrorConnection implements Disposable {
  /** Told of every response before its body is read. */
  onResponse: (path: string, request: HttpRequest, response: IncomingMessage) => void = () => undefined
  readonly #findAgain: (() => Promise<MirrorEndpoint>) | undefined
  readonly #agents = new Map<MirrorEndpoint, Agent>()
  #endpoint: MirrorEndpoint
  #finding: Promise<MirrorEndpoint> | undefined

  /** `findAgain` is for a mirror that may have exited since, and then starts at another port. */
  constructor(endpoint: MirrorEndpoint, findAgain?: () => Promise<MirrorEndpoint>) {
    this.#endpoint = endpoint
    this.#findAgain = findAgain
  }

  /**
   * Sends a request for a path below the base URL, and resolves at the response headers, whatever the status. The caller
   * reads or destroys the response. A request without a body is repeated once if the connection fails.
   * @throws MirrorError `UPSTREAM_TLS`, `UPSTREAM_UNREACHABLE`; what getting the token throws
   */
  async request(path: string, request: HttpRequest = {}): Promise<IncomingMessage> {
    const response = await this.#send(path, request).catch(async (error: unknown) => {
      if (request.body !== undefined || request.signal?.aborted) throw error
      if (this.#findAgain !== undefined) {
        this.#finding ??= this.#findAgain().finally(() => {
          this.#finding = undefined
        })
        this.#endpoint = await this.#finding
      } else if (((error as Error).cause as NodeJS.ErrnoException | undefined)?.code !== 'ECONNRESET') throw error
      return await this.#send(path, request)
    })
    this.onResponse(path, request, response)
    return response
  }

  /**
   * Fetches a small file within a time limit, by default 30 seconds.
   * @throws MirrorError `UPSTREAM_STATUS` with the mirror's own explanation for any status but 200; as `request`
   */
  async fetch(path: string, signal?: AbortSignal, limitMs = FETCH_LIMIT_MS): Promise<Buffer> {
    const limit = AbortSignal.timeout(limitMs)
    const response = await this.request(path, { signal: signal ? AbortSignal.any([signal, limit]) : limit })
    if (response.statusCode !== 200) throw await this.readRejection(response)
    return await readBody(response, this.#endpoint.url)
  }

  /** Reads an error response. `detail` is the mirror's error code, if the response came from a mirror. */
  async readRejection(response: IncomingMessage): Promise<MirrorError<'UPSTREAM_STATUS'>> {
    const { url } = this.#endpoint
    const { statusCode: upstreamStatus = 0 } = response
    const { error, code } = parseJsonObject(await readBody(response, url)) ?? {}
    const fields = { host: url.host, upstreamUrl: url.origin, upstreamStatus }
    return typeof error === 'string' && typeof code === 'string'
      ? new MirrorError('UPSTREAM_STATUS', `${error} (${code})`, { ...fields, detail: code })
      : new MirrorError('UPSTREAM_STATUS', `${url.host} responded with HTTP ${upstreamStatus}`, fields)
  }

  /** @throws MirrorError `UPSTREAM_INVALID` if the server sends something else; as `fetch` */
  async fetchProfile(): Promise<ClientProfile> {
    const { data } = ClientProfile.safeParse(parseJsonObject(await this.fetch(CLIENT_PROFILE_PATH)))
    if (data !== undefined) return data
    const { host, origin } = this.#endpoint.url
    const reason = 'it is not a Terramirror server'
    throw new MirrorError('UPSTREAM_INVALID', `${host} responded, but ${reason}`, { host, upstreamUrl: origin, reason })
  }

  [Symbol.dispose](): void {
    for (const agent of this.#agents.values()) agent.destroy()
  }

  async #send(path: string, request: HttpRequest): Promise<IncomingMessage> {
    const endpoint = this.#endpoint
    const { url, ca, getToken } = endpoint
    const agent = this.#agents.get(endpoint) ?? createAgent(url, { ca })
    this.#agents.set(endpoint, agent)
    const token = await getToken?.()
    const headers = {
      'user-agent': OWN_USER_AGENT,
      ...request.headers,
      [RELATIVE_LINKS_HEADER]: 'true',
      ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
    }
    // Joined as text, so that no path can lead to another host.
    return await sendRequest(new URL(url.href + path), agent, { ...request, headers })
  }
}

/** The path that a relative link in the response for `path` leads to. */
export function resolveLink(path: string, link: string): string {
  return new URL(link, `http://mirror/${path}`).pathname.slice(1)
}
