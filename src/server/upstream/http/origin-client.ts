import { ResourceBudget } from '../../../base/concurrency/resource-budget.ts'
import { MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { parseHostPort } from '../../../base/net/host-port.ts'
import { createProxySelector, type ProxySettings } from '../../../base/net/proxy.ts'
import type { Reloadable } from '../../../base/runtime/reloadable.ts'
import { DIAGNOSTIC_REQUEST_HEADER } from '../../../terraform/protocol/diagnostic-request.ts'
import { formatHopsHeader, HOPS_HEADER } from '../../../terraform/protocol/hops.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import type { GitCredentials } from '../git-credentials.ts'
import type {
  HostHeaders,
  OriginClient,
  UpstreamArchiveRequest,
  UpstreamMetadataRequest,
  UpstreamMetadataResponse,
} from '../http-client.ts'
import type { ArchiveDownloadStream } from '../provider-upstream.ts'
import { createUpstreamAuthSelector, type WithheldCredentials, withHeaderSecrets } from './credentials.ts'
import type { OriginConnectionPoolOptions, OriginConnectionPools } from './dispatchers.ts'
import { fetchMetadataWithRetries } from './metadata-fetch.ts'
import type { UpstreamMetricsObserver } from './observer.ts'
import { createOutboundUrlGuard } from './outbound-url-guard.ts'
import { HostRateLimitTracker } from './rate-limit-tracker.ts'
import type { OriginRequestRules } from './redirects.ts'
import { openResumableDownload } from './resumable-download.ts'
import type { ResponseStatusCheckOptions } from './status.ts'
import { createTlsTrustStore } from './tls-trust-store.ts'

export interface OriginClientOptions {
  /** The origin's own host: its name in provider addresses, or the host of its `url`. */
  readonly hostname: Hostname
  /**
   * Connect here instead of querying DNS for `hostname`; TLS and `Host` keep the name. The address is always permitted
   * and bypasses the proxy. Applies to this host only.
   */
  readonly address?: { readonly host: string; readonly port: number }
  /** The origin's bearer token. It is sent to `hostname`, and with requests that set `trusted`. */
  readonly token?: Reloadable<string>
  /** The scheme, host and port of the origin's `url`, which may be plain http and private. */
  readonly allowedSite?: string
  readonly allowHttp: boolean
  /** Permits private, loopback, unique-local and CGNAT addresses; link-local and metadata addresses never. */
  readonly allowPrivateAddresses: boolean
  /**
   * `a.example`, `*.a.example` (subdomains only). If set, every host except the origin's own must match one of them.
   */
  readonly allowedHosts?: readonly string[]
  /** PEM texts. Trusted in addition to the public roots, for all hosts of this origin. */
  readonly ca: readonly string[]
  /** Credentials and CAs by `host[:port]`; 443 if no port is given. */
  readonly hosts: ReadonlyMap<string, GitCredentials>
  /** `hosts` has only the CAs of these hosts. */
  readonly withheld?: WithheldCredentials
  /** Accepts TLS servers without secure renegotiation (RFC 5746). */
  readonly allowLegacyTls?: boolean
  readonly proxy?: ProxySettings
  readonly userAgent: string
  /** Sent as `X-Terraform-Version`. */
  readonly terraformVersion: string
  /** Name of this instance in the hop header. */
  readonly instanceId: string
  /** DNS, connect and TLS handshake. */
  readonly connectTimeoutMs: number
  /** How long an upstream may send nothing. Also the window for `minBytesPerSecond`. */
  readonly idleTimeoutMs: number
  /** How long the mirror's clients wait for metadata. */
  readonly metadataTimeoutMs: number
  /** Archives only. */
  readonly minBytesPerSecond: number
  /** Retries after the first attempt. */
  readonly retries: number
  /** Connections to each host, counted separately for metadata and archives. */
  readonly concurrency: number
  /** Shares the pauses of rate limits with another client of the same hosts. */
  readonly rateLimits?: HostRateLimitTracker
  readonly observer: UpstreamMetricsObserver
  readonly log: Log
  readonly random?: () => number
  readonly now?: () => number
}

/** Most of these wait for a connection. Requests outlive their clients, so the limit on clients does not bound them. */
const maxPendingRequests = 2_000
const maxEarlyHedges = 8
const defaultMaxRedirects = 10

/**
 * Creates the client of one origin. The caller closes it.
 * @throws MirrorError `CONFIGURATION` for an unusable proxy URL
 */
export function createOriginClient(options: OriginClientOptions): OriginClient {
  return new GuardedOriginClient(options)
}

class GuardedOriginClient implements OriginClient {
  readonly #options: OriginClientOptions
  readonly #rules: OriginRequestRules
  readonly #poolOptions: OriginConnectionPoolOptions
  #pools: Promise<OriginConnectionPools> | undefined
  readonly #pending: ResourceBudget
  readonly #earlyHedges = new ResourceBudget({ name: 'hedged requests', total: maxEarlyHedges, maxWaitMs: 2_000 })
  readonly #closing = new AbortController()

  constructor(options: OriginClientOptions) {
    this.#options = options
    this.#rules = createRules(options)
    const name = `pending requests to ${options.hostname} (${maxPendingRequests})`
    this.#pending = new ResourceBudget({ name, total: maxPendingRequests, maxWaitMs: 0, maxWaiting: 0 })
    this.#poolOptions = {
      ...options,
      address: options.address,
      proxies: createProxySelector(options.proxy),
      roots: createTlsTrustStore(options.ca, options.hosts, options.allowLegacyTls),
      connections: options.concurrency,
    }
  }

  async fetchMetadata(request: UpstreamMetadataRequest): Promise<UpstreamMetadataResponse> {
    const { accept = 'application/json', maxBytes, maxRedirects = defaultMaxRedirects, trusted = false } = request
    const url = this.#parseUrl(request.url)
    using _pending = await this.#pending.acquire()
    const { metadata: dispatcher } = await this.#connect()
    return await fetchMetadataWithRetries(this.#rules, {
      url,
      dispatcher,
      headers: {
        ...this.#headers(request.hops),
        accept,
        ...(request.query !== undefined && { 'content-type': accept }),
        ...(request.range && { range: request.range }),
        ...(request.isProbe && { [DIAGNOSTIC_REQUEST_HEADER]: '1' }),
      },
      trusted,
      login: request.login,
      hostHeaders: request.hostHeaders,
      form: request.form,
      query: request.query,
      isSentOnce: request.isSentOnce,
      maxRedirects,
      maxBytes,
      outlineDepth: request.outlineDepth,
      memory: request.memory,
      deadlineMs: this.#options.metadataTimeoutMs,
      earlyHedges: this.#earlyHedges,
      headersTimeoutMs: this.#options.idleTimeoutMs,
      ...this.#limits(request, 0),
    })
  }

  async openArchive(request: UpstreamArchiveRequest): Promise<ArchiveDownloadStream> {
    const url = this.#parseUrl(request.url)
    const { archives: dispatcher } = await this.#connect()
    return await openResumableDownload(this.#rules, {
      url,
      dispatcher,
      headers: { ...this.#headers(request.hops), accept: '*/*' },
      maxBytes: request.maxBytes,
      trusted: request.trusted ?? false,
      login: request.login,
      hostHeaders: request.hostHeaders,
      mayBeText: request.mayBeText,
      headersTimeoutMs: this.#options.idleTimeoutMs,
      ...this.#limits(request, this.#options.minBytesPerSecond),
    })
  }

  async close(): Promise<void> {
    const stopping = new MirrorError('SHUTTING_DOWN', `The connections to ${this.#options.hostname} were closed`, {})
    this.#closing.abort(stopping)
    const pools = await this.#pools
    await Promise.all([pools?.metadata.destroy(stopping), pools?.archives.destroy(stopping)])
  }

  /** At the first request: loading undici takes 20 ms and 7 MB, and a mirror with everything cached never needs it. */
  #connect(): Promise<OriginConnectionPools> {
    this.#closing.signal.throwIfAborted()
    this.#pools ??= import('./dispatchers.ts').then(({ createOriginConnectionPools }) =>
      createOriginConnectionPools(this.#poolOptions),
    )
    return this.#pools
  }

  #limits(request: { signal: AbortSignal; hostHeaders?: HostHeaders | undefined }, minBytesPerSecond: number) {
    const { observer, log, retries, idleTimeoutMs, random = Math.random, now = Date.now } = this.#options
    const signal = AbortSignal.any([request.signal, this.#closing.signal])
    const { rateLimits, credentials } = this.#rules
    const body: ResponseStatusCheckOptions = {
      signal,
      observer,
      idleTimeoutMs,
      minBytesPerSecond,
      rateLimits,
      credentials: withHeaderSecrets(credentials, request.hostHeaders),
      now,
    }
    return { body, retry: { signal, retries, observer, log, random } }
  }

  #headers(hops: readonly string[]): Record<string, string> {
    return {
      'user-agent': this.#options.userAgent,
      'x-terraform-version': this.#options.terraformVersion,
      [HOPS_HEADER]: formatHopsHeader(hops, this.#options.instanceId),
    }
  }

  #parseUrl(text: string | URL): URL {
    const url = URL.parse(String(text))
    if (url !== null) {
      url.hash = ''
      return url
    }
    const reason = 'it contains an invalid URL'
    const fields = { host: this.#options.hostname, upstreamUrl: '(invalid URL)', reason }
    throw new MirrorError(
      'UPSTREAM_INVALID',
      `A response from ${this.#options.hostname} is not usable: ${reason}`,
      fields,
    )
  }
}

function createRules(options: OriginClientOptions): OriginRequestRules {
  const withheld = findWithheldOverHttp(options)
  return {
    assertUrlAllowed: createOutboundUrlGuard({
      ...options,
      hasAddress: options.address !== undefined,
      allowedHosts: options.allowedHosts,
    }),
    credentials: createUpstreamAuthSelector(options.hostname, options.token, options.hosts),
    withheld,
    rateLimits: options.rateLimits ?? new HostRateLimitTracker(options.now ?? Date.now, withheld),
    observer: options.observer,
  }
}

/** At the origin's own host, its token takes precedence over `hosts`, and is the safer way to log in. */
function findWithheldOverHttp({ withheld, hostname, token }: OriginClientOptions): WithheldCredentials | undefined {
  const own = parseHostPort(hostname)
  if (!withheld?.hosts.has(own)) return withheld
  if (token === undefined) {
    const advice = `; if hosts has the registry's own token for ${hostname}, move that to the origin's token instead`
    return withheld.hosts.get(own)?.token === undefined ? withheld : { ...withheld, note: withheld.note + advice }
  }
  const hosts = new Map(withheld.hosts)
  hosts.delete(own)
  return { ...withheld, hosts }
}
