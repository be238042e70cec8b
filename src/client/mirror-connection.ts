import type { Agent, IncomingMessage } from 'node:http'
import { Readable } from 'node:stream'
import { MirrorError } from '../base/errors.ts'
import { parseJsonObject } from '../base/json.ts'
import { createEnvProxyHttpAgent } from '../base/net/http-transport.ts'
import {
  CallerAccessProfile,
  CLIENT_PROFILE_PATH,
  EXPECTED_IDENTITY_HEADER,
  RELATIVE_LINKS_HEADER,
} from '../terraform/protocol/client-profile.ts'
import { type ClientHttpRequest, readSmallBody, sendClientRequest } from './http-request.ts'
import { createResumingDownloadStream, type MirrorResponseStream } from './resumable-response.ts'
import type { GetOrRenewToken } from './token-renewal.ts'

/** A mirror that has evicted an archive fetches it again before it responds, and counts the use without us. */
const REPORT_USE_LIMIT_MS = 1_000
const FETCH_LIMIT_MS = 30_000
/** How often one request is repeated because the built-in mirror has ended. */
const MAX_RETRIES = 3
/** Only the process that signed a link accepts it. The token makes the signature unnecessary. */
const LINK_SIGNATURE = /^((?:providers|v1)\/[^?~]*\/)~[^/?]*\//

/** The user agent of the requests that the commands make themselves. */
export const CLIENT_COMMAND_USER_AGENT = 'Terramirror-Client'

export interface MirrorEndpoint {
  /** Ends with `/`. */
  readonly url: URL
  /** The only CA certificates to trust, as PEM. Undefined for those of Node.js. */
  readonly ca?: string[] | undefined
  /** Called for every request, so that a token can be renewed. */
  readonly getToken?: GetOrRenewToken | undefined
}

/** The public API of one mirror, with the caller's credentials. Disposing of it closes all connections. */
export class MirrorConnection implements Disposable {
  /** Called for every response, before its body is read. */
  onResponse: (path: string, request: ClientHttpRequest, response: IncomingMessage) => void = () => undefined
  /** Keeps a command that began with one identity from continuing under a later identity's or the anonymous policy. */
  requiredIdentity: string | undefined
  readonly #rediscover: (() => Promise<MirrorEndpoint>) | undefined
  readonly #agents = new Map<MirrorEndpoint, Agent>()
  #endpoint: MirrorEndpoint
  #rediscovering: Promise<MirrorEndpoint> | undefined

  /** `rediscover` is for the built-in mirror, whose process may end at any time. The next one has another port. */
  constructor(endpoint: MirrorEndpoint, rediscover?: () => Promise<MirrorEndpoint>) {
    this.#endpoint = endpoint
    this.#rediscover = rediscover
  }

  /**
   * Requests a path below the base URL, and resolves at the response headers, whatever the status. The caller reads or
   * destroys the response.
   * A request without a body is retried once if the connection is reset, or if its token is rejected and there is a new
   * one. With `rediscover`, any request continues with the mirror's next process, even in mid-response.
   * @throws MirrorError `UPSTREAM_TLS`, `UPSTREAM_UNREACHABLE`; any error of `getToken` or `rediscover`
   */
  async request(path: string, request: ClientHttpRequest = {}): Promise<MirrorResponseStream> {
    if (this.#rediscover !== undefined) return await this.#requestAcrossRestarts(path, request, this.#rediscover)
    const response = await this.#send(path, request).catch((error: Error) => {
      const wasReset = (error.cause as NodeJS.ErrnoException | undefined)?.code === 'ECONNRESET'
      if (!wasReset || request.body !== undefined || request.signal?.aborted) throw error
      return this.#send(path, request)
    })
    this.onResponse(path, request, response)
    return response
  }

  /**
   * Fetches a small file within a time limit, by default 30 seconds.
   * @throws MirrorError `UPSTREAM_STATUS` with the mirror's message for any status but 200; the errors of `request`
   */
  async fetch(path: string, signal?: AbortSignal, limitMs = FETCH_LIMIT_MS): Promise<Buffer> {
    return (await this.fetchWithHeaders(path, signal, limitMs)).body
  }

  /** Like `fetch`, but also returns the headers. */
  async fetchWithHeaders(path: string, signal?: AbortSignal, limitMs = FETCH_LIMIT_MS) {
    const limit = AbortSignal.timeout(limitMs)
    const response = await this.request(path, { signal: signal ? AbortSignal.any([signal, limit]) : limit })
    if (response.statusCode !== 200) throw await this.readRejection(response)
    return { headers: response.headers, body: await readSmallBody(response, this.#endpoint.url) }
  }

  /** Requests one byte of a locally cached archive, to update the mirror's usage and eviction order. Never rejects. */
  async reportUse(path: string): Promise<void> {
    const request = { headers: { range: 'bytes=0-0' }, signal: AbortSignal.timeout(REPORT_USE_LIMIT_MS) }
    const response = await this.request(path, request).catch(() => undefined)
    response?.on('error', () => undefined).resume()
  }

  /** Reads an error response. `detail` is the mirror's error code, if the response came from a mirror. */
  async readRejection(response: MirrorResponseStream): Promise<MirrorError<'UPSTREAM_STATUS'>> {
    const { url } = this.#endpoint
    const { statusCode: upstreamStatus = 0 } = response
    const body = parseJsonObject(await readSmallBody(response, url)) ?? {}
    const { error, code, subcode, request_id: id, base_url: base, identity_rank: rank } = body
    // The other errors are also in the summary of `exec`, with the ID.
    const reference = upstreamStatus === 401 && typeof id === 'string' ? `, request ${id}` : ''
    const fields = {
      host: url.host,
      upstreamUrl: url.origin,
      upstreamStatus,
      ...(typeof base === 'string' && { upstreamBaseUrl: base }),
      ...(typeof subcode === 'string' && { upstreamSubcode: subcode }),
      ...(typeof rank === 'number' && { upstreamIdentityRank: rank }),
    }
    return typeof error === 'string' && typeof code === 'string'
      ? new MirrorError('UPSTREAM_STATUS', `${error} (${code}${reference})`, { ...fields, detail: code })
      : new MirrorError('UPSTREAM_STATUS', `${url.host} responded with HTTP ${upstreamStatus}`, fields)
  }

  /** @throws MirrorError `UPSTREAM_INVALID` if the server sends something else; the errors of `fetch` */
  async fetchProfile(): Promise<CallerAccessProfile> {
    const { data } = CallerAccessProfile.safeParse(parseJsonObject(await this.fetch(CLIENT_PROFILE_PATH)))
    if (data !== undefined) return data
    const { host, origin } = this.#endpoint.url
    const reason = 'it is not a Terramirror server'
    throw new MirrorError('UPSTREAM_INVALID', `${host} responded, but ${reason}`, { host, upstreamUrl: origin, reason })
  }

  [Symbol.dispose](): void {
    for (const agent of this.#agents.values()) agent.destroy()
  }

  async #requestAcrossRestarts(
    path: string,
    request: ClientHttpRequest,
    rediscover: () => Promise<MirrorEndpoint>,
  ): Promise<MirrorResponseStream> {
    // Only git sends a body: the few commits that it wants and has.
    const body = request.body && (await readSmallBody(request.body, this.#endpoint.url))
    let used = this.#endpoint
    let retries = 0
    const hasMoved = async (): Promise<boolean> => {
      this.#rediscovering ??= rediscover().finally(() => {
        this.#rediscovering = undefined
      })
      const found = await this.#rediscovering
      if (found.url.href !== this.#endpoint.url.href) this.#endpoint = found
      return this.#endpoint !== used
    }
    const mayRetry = (): boolean => !request.signal?.aborted && ++retries <= MAX_RETRIES
    const send = async (): Promise<IncomingMessage> => {
      used = this.#endpoint
      const again = { ...request, body: body && Readable.from([body]) }
      const response = await this.#send(path.replace(LINK_SIGNATURE, '$1'), again).catch(async (error: unknown) => {
        if (!mayRetry()) throw error
        await hasMoved()
      })
      // A mirror that stops responds with 503 to what it cannot finish.
      if (response && !(response.statusCode === 503 && mayRetry() && (await hasMoved()))) return response
      response?.destroy()
      return await send()
    }
    const response = await send()
    this.onResponse(path, request, response)
    // A mirror that still runs has broken off on purpose, for example because an archive failed verification.
    return createResumingDownloadStream(response, async () =>
      mayRetry() && (await hasMoved()) ? await send() : undefined,
    )
  }

  async #send(path: string, request: ClientHttpRequest): Promise<IncomingMessage> {
    const endpoint = this.#endpoint
    const { url, ca, getToken } = endpoint
    // By default, NODE_TLS_REJECT_UNAUTHORIZED=0 would make Node.js ignore the CA.
    const agent = this.#agents.get(endpoint) ?? createEnvProxyHttpAgent(url, ca && { ca, rejectUnauthorized: true })
    this.#agents.set(endpoint, agent)
    const send = (token: string | undefined): Promise<IncomingMessage> => {
      const headers = {
        'user-agent': CLIENT_COMMAND_USER_AGENT,
        ...request.headers,
        [RELATIVE_LINKS_HEADER]: 'true',
        ...(this.requiredIdentity && { [EXPECTED_IDENTITY_HEADER]: this.requiredIdentity }),
        ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
      }
      // Joined as text, so that no path can lead to another host.
      return sendClientRequest(new URL(url.href + path), agent, { ...request, headers })
    }
    const token = await getToken?.()
    const response = await send(token)
    if (response.statusCode !== 401 || request.body !== undefined) return response
    const next = await getToken?.(token).catch(() => token)
    if (next === token) return response
    response.destroy()
    return await send(next)
  }
}

/** A mirror that has accepted this caller. The caller disposes of it. */
export interface ConnectedMirror extends Disposable {
  readonly connection: MirrorConnection
  readonly profile: CallerAccessProfile
  readonly isBuiltIn: boolean
  /** Whether connecting to a team's mirror used a private CA, and credentials. */
  readonly hasPrivateCa?: boolean
  readonly hasCredentials?: boolean
  /** Where these came from, for messages. */
  readonly caSource?: string | undefined
  readonly tokenSource?: string | undefined
}

/** Fetches the profile. The result owns the connection, which is closed if this fails. */
export async function fetchProfileAndFinishConnecting(
  connection: MirrorConnection,
  isBuiltIn: boolean,
): Promise<ConnectedMirror> {
  using opened = new DisposableStack()
  const profile = await opened.use(connection).fetchProfile()
  connection.requiredIdentity = profile.identity
  const resources = opened.move()
  return { connection, profile, isBuiltIn, [Symbol.dispose]: () => resources.dispose() }
}

/** The path that a relative link in the response for `path` leads to. */
export function resolveMirrorResponseLink(path: string, link: string): string {
  return new URL(link, `http://mirror/${path}`).pathname.slice(1)
}
