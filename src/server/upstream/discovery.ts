import { untilAborted } from '../../base/concurrency/until-aborted.ts'
import { isMirrorError, MirrorError } from '../../base/errors.ts'
import type { Log } from '../../base/log.ts'
import { redactUrl } from '../../base/redaction.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { findService, parseDiscoveryDocument, type ServiceName } from '../../terraform/protocol/service-discovery.ts'
import { DiscoveryMemory, type DiscoveryStore, findUsable, type RememberedDiscovery } from './discovery-memory.ts'
import type { DocumentResponse, OriginClient } from './http-client.ts'
import type { UpstreamRequest } from './provider-upstream.ts'

export interface DiscoveryOptions {
  readonly hostname: Hostname
  readonly client: OriginClient
  /** Service URLs from the configuration. Services that are named here are never discovered. */
  readonly overrides: { readonly [service in ServiceName]?: string }
  readonly memory: DiscoveryStore
  /** How long a document is used without querying again. */
  readonly freshForMs: number
  /** How long a request waits for a refresh before it uses an expired document. */
  readonly graceMs: number
  /** Milliseconds since 1970. */
  readonly now: () => number
  readonly log: Log
}

/** A running refresh; `slow` resolves if it takes longer than the grace period. */
interface Refresh {
  readonly done: Promise<RememberedDiscovery>
  readonly slow: Promise<undefined>
  readonly abandoned: AbortController
  /** Number of callers that have no expired document to fall back on. */
  waiting: number
}

/** Callers wait as long as they can; a slow document is still kept for the next ones. */
const REFRESH_TIMEOUT_MS = 5 * 60_000
const RETRY_AFTER_MS = 10_000
const MAX_BYTES = 1024 * 1024
const MAX_REDIRECTS = 3

/** The origin said that it offers no services. Each caller adds which service it wanted. */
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
export class Discovery {
  readonly #options: DiscoveryOptions
  readonly #wellKnown: string
  readonly #memory: DiscoveryMemory
  #refresh: Refresh | undefined
  #failedAt = Number.NEGATIVE_INFINITY

  constructor(options: DiscoveryOptions) {
    this.#options = options
    this.#wellKnown = `https://${options.hostname}/.well-known/terraform.json`
    const { hostname, memory: store, log } = options
    this.#memory = new DiscoveryMemory({ hostname, store, log })
  }

  /**
   * The base URL of a service, to resolve paths against.
   * @throws MirrorError `NO_PROVIDER_SERVICE` or `NO_MODULE_SERVICE` only if the origin itself says so; `UPSTREAM_*`;
   *   `UPSTREAM_TIMEOUT` if the request's signal fires first (or its reason, if that is a MirrorError); `CONFIGURATION`
   *   if the override is not a usable URL
   */
  async serviceBase(service: ServiceName, request: UpstreamRequest): Promise<{ url: URL }> {
    const override = this.#options.overrides[service]
    if (override !== undefined) return { url: this.#parseOverride(service, override) }

    await this.#memory.load()
    const url = this.#memory.findService(service)
    if (url !== undefined && (this.#isFresh() || this.#hasJustFailed())) return { url }

    const refresh = this.#ensureRefresh(request.hops)
    if (url === undefined) return this.#getFrom(await this.#wait(refresh, request.signal, service), service)
    const renewed = await Promise.race([refresh.done.catch(() => undefined), refresh.slow])
    return renewed === undefined ? { url } : this.#getFrom(renewed, service)
  }

  /** True while the first document of this origin is on its way. */
  get isAwaitingFirst(): boolean {
    return this.#refresh !== undefined && this.#memory.current === undefined
  }

  #isFresh(): boolean {
    return this.#memory.isYoung(this.#options.now(), this.#options.freshForMs)
  }

  #hasJustFailed(): boolean {
    const ageMs = this.#options.now() - this.#failedAt
    return ageMs >= 0 && ageMs < RETRY_AFTER_MS
  }

  #getFrom({ document }: RememberedDiscovery, service: ServiceName): { url: URL } {
    const url = findService(document, service)
    if (url !== undefined) return { url }
    const { hostname } = this.#options
    const offered = Object.keys(document.services).slice(0, 12).join(', ').slice(0, 300)
    throw new MirrorError(
      ABSENCE[service],
      `${hostname} offers no usable ${service} service; it offers ${offered === '' ? 'none at all' : offered}`,
      { hostname, upstreamUrl: redactUrl(document.url) },
    )
  }

  #parseOverride(service: ServiceName, value: string): URL {
    const document = { url: this.#wellKnown, services: { [service]: value } }
    const url = findUsable(document, service)
    if (url !== undefined) return url
    const key = `origins.${this.#options.hostname}.services.${service}`
    throw new MirrorError('CONFIGURATION', `${key} is not the URL of a service`, { key })
  }

  async #wait(refresh: Refresh, signal: AbortSignal, service: ServiceName): Promise<RememberedDiscovery> {
    const { hostname } = this.#options
    refresh.waiting += 1
    const giveUp = () => {
      if (isMirrorError(signal.reason)) return signal.reason
      const message = `${hostname} did not respond to service discovery at ${this.#wellKnown} in time`
      return new MirrorError('UPSTREAM_TIMEOUT', message, { host: hostname, upstreamUrl: this.#wellKnown })
    }
    try {
      return await untilAborted(refresh.done, signal, giveUp)
    } catch (error) {
      if (!(error instanceof NoDocument)) throw error
      const { upstreamUrl, message } = error
      throw new MirrorError(ABSENCE[service], message, { hostname, upstreamUrl, upstreamStatus: 404 })
    } finally {
      refresh.waiting -= 1
      // A caller that ran out of time retries and wants the result; one that was cancelled does not.
      if (refresh.waiting === 0 && isMirrorError(signal.reason)) this.#giveUp(refresh, signal.reason)
    }
  }

  #ensureRefresh(hops: readonly string[]): Refresh {
    if (this.#refresh !== undefined) return this.#refresh
    const { promise: slow, resolve } = Promise.withResolvers<undefined>()
    const timer = setTimeout(resolve, this.#options.graceMs, undefined)
    const abandoned = new AbortController()
    const done = this.#fetch(hops, abandoned.signal).finally(() => {
      clearTimeout(timer)
      if (this.#refresh === refresh) this.#refresh = undefined
    })
    const refresh: Refresh = { done, slow, abandoned, waiting: 0 }
    // Waiting callers see the failure. There may be none left, so it is handled here too.
    done.catch((error: unknown) => abandoned.signal.aborted || this.#noteFailure(error))
    this.#refresh = refresh
    return refresh
  }

  /** Ends a refresh that no one needs. The next caller starts a new one. */
  #giveUp(refresh: Refresh, reason: MirrorError): void {
    if (this.#refresh !== refresh) return
    this.#refresh = undefined
    refresh.abandoned.abort(reason)
  }

  #noteFailure(error: unknown): void {
    if (this.#memory.current === undefined) return
    this.#failedAt = this.#options.now()
    this.#options.log.warn(
      { hostname: this.#options.hostname, ...describe(error) },
      'service discovery failed; the cached result stays in use',
    )
  }

  async #fetch(hops: readonly string[], abandoned: AbortSignal): Promise<RememberedDiscovery> {
    const { hostname, client, now } = this.#options
    const response = await client.fetchDocument({
      url: this.#wellKnown,
      signal: AbortSignal.any([AbortSignal.timeout(REFRESH_TIMEOUT_MS), abandoned]),
      hops,
      accept: 'application/json',
      maxBytes: MAX_BYTES,
      maxRedirects: MAX_REDIRECTS,
    })
    if (response.status !== 200) throw this.#statusError(response)
    const document = parseDiscoveryDocument(response.body, {
      hostname,
      url: response.url,
      mediaType: response.mediaType,
    })
    // A document that no client can use must not replace a good one.
    findService(document, 'providers.v1')
    if (this.#memory.findService('modules.v1') !== undefined) findService(document, 'modules.v1')
    const remembered = { fetchedAt: now(), document }
    await this.#memory.keep(remembered)
    return remembered
  }

  /** If there was a document before, a 404 is an outage: registries behind a broken proxy return 404 for everything. */
  #statusError(response: DocumentResponse): MirrorError | NoDocument {
    const { hostname } = this.#options
    const upstreamUrl = redactUrl(response.url)
    const upstreamStatus = response.status
    if (upstreamStatus === 404 && this.#memory.current === undefined) {
      return new NoDocument(`${hostname} offers no Terraform services: ${upstreamUrl} returned 404`, upstreamUrl)
    }
    const message = `service discovery of ${hostname} failed: ${upstreamUrl} returned ${upstreamStatus}${hint(upstreamStatus)}`
    return new MirrorError('UPSTREAM_STATUS', message, { host: response.url.host, upstreamUrl, upstreamStatus })
  }
}

const ABSENCE = { 'providers.v1': 'NO_PROVIDER_SERVICE', 'modules.v1': 'NO_MODULE_SERVICE' } as const

function hint(status: number): string {
  if (status === 401) return '; check the token of this origin'
  if (status === 403) return '; check the token of this origin, and that no firewall or region block is in front of it'
  if (status === 404) return ' although the host offered services before'
  return ''
}

function describe(error: unknown): Record<string, unknown> {
  return isMirrorError(error) ? { code: error.code, reason: error.message, ...error.fields } : { reason: String(error) }
}
