import { Revalidator } from '../../../base/concurrency/revalidator.ts'
import { isMirrorError, MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { redactUrl } from '../../../base/redaction.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import {
  findServiceUrl,
  parseServiceDiscoveryDocument,
  type RegistryServiceName,
} from '../../../terraform/protocol/service-discovery.ts'
import { parseWithWithheldNote } from '../http/credentials.ts'
import type { OriginClient, UpstreamMetadataResponse } from '../http-client.ts'
import type { UpstreamRequestContext } from '../provider-upstream.ts'
import {
  type CachedDiscoveryDocument,
  DiscoveryDocumentCache,
  findValidServiceUrl,
  type UpstreamKeyValueStore,
} from './discovery-cache.ts'
import { getDenialAdvice } from './origin-response.ts'

export interface ServiceDiscoveryOptions {
  readonly hostname: Hostname
  /** Where the registry is, if not at `hostname`. */
  readonly url: string | undefined
  readonly client: OriginClient
  /** Service URLs from the configuration. Services that are named here are never discovered. */
  readonly overrides: { readonly [service in RegistryServiceName]?: string }
  readonly store: UpstreamKeyValueStore
  /** How long a document is used without querying again. */
  readonly freshForMs: number
  /** How long a request waits for a refresh before it uses an expired document. */
  readonly graceMs: number
  /** Milliseconds since 1970. */
  readonly now: () => number
  readonly log: Log
}

/** Long, because a document that arrives after its callers have timed out is still cached for later callers. */
const REFRESH_TIMEOUT_MS = 5 * 60_000
const RETRY_AFTER_MS = 10_000
const MAX_BYTES = 1024 * 1024
const MAX_REDIRECTS = 3

/** The origin responded that it offers no services. Each caller adds which service it requested. */
class NoDocument extends Error {
  readonly upstreamUrl: string

  constructor(message: string, upstreamUrl: string) {
    super(message)
    this.upstreamUrl = upstreamUrl
  }
}

/**
 * Service discovery of one origin, by the rules that Terraform and OpenTofu follow. The last good document survives
 * restarts and outages: if the origin does not send a new one within the grace period, the expired one is used. Only
 * one refresh runs at a time, with its own deadline.
 */
export class ServiceDiscoveryClient {
  readonly #options: ServiceDiscoveryOptions
  readonly #wellKnown: string
  readonly #cache: DiscoveryDocumentCache
  readonly #revalidator: Revalidator<CachedDiscoveryDocument>
  #running = 0

  constructor(options: ServiceDiscoveryOptions) {
    this.#options = options
    this.#revalidator = new Revalidator(options)
    this.#wellKnown = `${options.url ?? `https://${options.hostname}/`}.well-known/terraform.json`
    this.#cache = new DiscoveryDocumentCache(options)
  }

  /**
   * The base URL of a service, to resolve paths against.
   * @throws MirrorError `NO_PROVIDER_SERVICE` or `NO_MODULE_SERVICE`, only if the origin itself says so
   * @throws MirrorError `UPSTREAM_*`, or `CONFIGURATION` if the override is not a usable URL
   * @throws MirrorError `UPSTREAM_TIMEOUT` if the signal fires first (or its reason, if that is a MirrorError)
   */
  async serviceBase(service: RegistryServiceName, request: UpstreamRequestContext): Promise<{ url: URL }> {
    const override = this.#options.overrides[service]
    if (override !== undefined) return { url: this.#parseOverride(service, override) }

    await this.#cache.load()
    const { hostname, freshForMs, graceMs } = this.#options
    const { signal, hops } = request
    const known = this.#cache.findService(service) && this.#cache.current
    const cancelled = new AbortController()
    const cached = known && { value: known, at: known.fetchedAt }
    const times = { freshForMs, graceMs, backOffMs: RETRY_AFTER_MS }
    try {
      const { value } = await this.#revalidator.get(hostname, cached, times, {
        fetch: (abandoned) => this.#refresh(hops, abandoned),
        cancelSignal: cancelled.signal,
        deadline: signal,
        timeoutError: () => (isMirrorError(signal.reason) ? signal.reason : this.#timeoutError()),
      })
      return this.#requireService(value, service)
    } catch (error) {
      // A caller that ran out of time retries and wants the result; one that was cancelled does not.
      if (isMirrorError(signal.reason)) cancelled.abort(signal.reason)
      if (!(error instanceof NoDocument)) throw error
      const { upstreamUrl, message } = error
      throw new MirrorError(NO_SERVICE_CODES[service], message, { hostname, upstreamUrl, upstreamStatus: 404 })
    }
  }

  /** True while the first document is on its way from the host with this origin's name. */
  get isAwaitingFirst(): boolean {
    return this.#options.url === undefined && this.#running > 0 && this.#cache.current === undefined
  }

  #requireService({ document }: CachedDiscoveryDocument, service: RegistryServiceName): { url: URL } {
    const url = findServiceUrl(document, service)
    if (url !== undefined) return { url }
    const { hostname } = this.#options
    const offered = Object.keys(document.services).slice(0, 12).join(', ').slice(0, 300)
    throw new MirrorError(
      NO_SERVICE_CODES[service],
      `${hostname} offers no usable ${service} service; it offers ${offered === '' ? 'none at all' : offered}`,
      { hostname, upstreamUrl: redactUrl(document.url) },
    )
  }

  #parseOverride(service: RegistryServiceName, value: string): URL {
    const document = { url: this.#wellKnown, services: { [service]: value } }
    const url = findValidServiceUrl(document, service)
    if (url !== undefined) return url
    const key = `origins.${this.#options.hostname}.services.${service}`
    throw new MirrorError('CONFIGURATION', `${key} is not the URL of a service`, { key })
  }

  #timeoutError(): MirrorError {
    const { hostname } = this.#options
    const upstreamUrl = redactUrl(this.#wellKnown)
    const message = `${hostname} did not respond to service discovery at ${upstreamUrl} in time`
    return new MirrorError('UPSTREAM_TIMEOUT', message, { host: hostname, upstreamUrl })
  }

  async #refresh(hops: readonly string[], abandoned: AbortSignal): Promise<CachedDiscoveryDocument> {
    const { hostname, log } = this.#options
    this.#running += 1
    try {
      return await this.#fetch(hops, abandoned)
    } catch (error) {
      if (this.#cache.current !== undefined && !abandoned.aborted)
        log.warn({ hostname, ...toLogFields(error) }, 'service discovery failed; the cached result stays in use')
      throw error
    } finally {
      this.#running -= 1
    }
  }

  async #fetch(hops: readonly string[], abandoned: AbortSignal): Promise<CachedDiscoveryDocument> {
    const { hostname, client, now } = this.#options
    const response = await client.fetchMetadata({
      url: this.#wellKnown,
      signal: AbortSignal.any([AbortSignal.timeout(REFRESH_TIMEOUT_MS), abandoned]),
      hops,
      accept: 'application/json',
      maxBytes: MAX_BYTES,
      maxRedirects: MAX_REDIRECTS,
    })
    if (response.status !== 200) throw this.#statusError(response)
    const document = parseWithWithheldNote(response.note, () =>
      parseServiceDiscoveryDocument(response.body, { hostname, url: response.url, mediaType: response.mediaType }),
    )
    // A document that no client can use must not replace a good one.
    findServiceUrl(document, 'providers.v1')
    if (this.#cache.findService('modules.v1') !== undefined) findServiceUrl(document, 'modules.v1')
    const fetched = { fetchedAt: now(), document }
    await this.#cache.save(fetched)
    return fetched
  }

  /** If there was a document before, a 404 is an outage: registries behind a broken proxy return 404 for everything. */
  #statusError(response: UpstreamMetadataResponse): MirrorError | NoDocument {
    const { hostname } = this.#options
    const upstreamUrl = redactUrl(response.url)
    const { status: upstreamStatus, note } = response
    if (upstreamStatus === 404 && this.#cache.current === undefined) {
      return new NoDocument(
        `${hostname} offers no Terraform services: ${upstreamUrl} returned 404${note ?? ''}`,
        upstreamUrl,
      )
    }
    const message = `service discovery of ${hostname} failed: ${upstreamUrl} returned ${upstreamStatus}${note ?? hint(new URL(this.#wellKnown), upstreamStatus)}`
    return new MirrorError('UPSTREAM_STATUS', message, { host: response.url.host, upstreamUrl, upstreamStatus })
  }
}

const NO_SERVICE_CODES = { 'providers.v1': 'NO_PROVIDER_SERVICE', 'modules.v1': 'NO_MODULE_SERVICE' } as const

function hint(url: URL, status: number): string {
  if (status === 401 || status === 403) return `; ${getDenialAdvice(url, status)}`
  if (status === 404) return ' although the host offered services before'
  return ''
}

function toLogFields(error: unknown): Record<string, unknown> {
  return isMirrorError(error) ? { code: error.code, reason: error.message, ...error.fields } : { reason: String(error) }
}
