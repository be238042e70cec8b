import type { OutgoingHttpHeaders } from 'node:http'
import { unescape as decodePath } from 'node:querystring'
import { parseJsonObject } from '../../base/json.ts'
import { ORIGIN_FALLBACK_CHECK_PATH } from '../../terraform/protocol/client-profile.ts'
import { findClientByDefaultRegistry } from '../../terraform/protocol/default-registry.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { findServiceUrl } from '../../terraform/protocol/service-discovery.ts'
import { connectToBuiltInMirror } from '../built-in-mirror/local-mirror.ts'
import { type ClientHttpRequest, fetchFollowingRedirectsForCli } from '../http-request.ts'
import type { ConnectedMirror, MirrorConnection } from '../mirror-connection.ts'
import { formatTfTokenVariableName } from '../registry-tokens.ts'
import type { MirrorResponseStream } from '../resumable-response.ts'
import { resolveModuleLocation } from './request-paths.ts'
import { discoverServices } from './service-discovery.ts'

/** Starts the token of the registry that `exec` gives Terragrunt, which must never reach an origin. */
export const TFR_PROXY_TOKEN_PREFIX = 'terramirror-exec:'
const REGISTRY = /^v1\/(?:providers|modules|client\/explain)\/([^/]+)\//
const MODULE_LOCATION = /^v1\/modules\/([^/]+)\/((?:[^/]+\/){2}[^/]+)\/([^/]+)\/download$/
const PROVIDER_ARCHIVE = /^v1\/providers\/([^/]+)\/([^/]+\/[^/]+)\/([^/]+)\/(?:~[^/]*\/)?archives\/(\w+)_([^\W_]+)\//
/** The mirror lacks something, such as credentials or space, but has not rejected the item. */
const FALLBACK_ERROR_CODES = /^(?:UPSTREAM_(?!TOO_LARGE)\w+|STORAGE_\w+|MODULE_SOURCE_REFUSED|PROGRAM_MISSING)$/
/** Clients give up a registry request after 10 seconds. */
const ORIGIN_LIMIT_MS = 5_000

/** A response that sends the client to the files at their origin. */
export interface ExecFallbackRedirectToOrigin {
  /** The provider or module, for messages. */
  readonly name: string
  readonly status: number
  readonly headers: OutgoingHttpHeaders
  readonly body?: string
}

/** Serves registry requests that the client could make without `exec`, but that the mirror cannot serve as it is. */
export class ExecDirectRegistryFallback implements Disposable {
  readonly #mirror: ConnectedMirror
  /** By registry. Clients send their token only with some of their requests. */
  readonly #tokens = new Map<string, string>()
  readonly #withToken = new Map<string, Promise<MirrorConnection>>()

  constructor(mirror: ConnectedMirror) {
    this.#mirror = mirror
  }

  /**
   * Like `MirrorConnection.request`. If the client sends a token for a private registry, a built-in mirror process with
   * that token takes over the registry, whose responses may depend on it. A team's mirror never gets the token.
   */
  async request(path: string, request: ClientHttpRequest, authorization = ''): Promise<MirrorResponseStream> {
    const host = decodePath(REGISTRY.exec(path)?.[1] ?? '')
    // Terragrunt's provider cache sets its own tokens for all registries, and sends us our own registry's token.
    const [, token] = /^Bearer (?!x-api-key:)(.+)/.exec(authorization) ?? []
    const isUserToken = token !== undefined && !token.startsWith(TFR_PROXY_TOKEN_PREFIX)
    if (host && isUserToken && findClientByDefaultRegistry(host as Hostname) === undefined)
      this.#tokens.set(host, token)
    if (!this.#mirror.isBuiltIn || !this.#tokens.has(host)) return await this.#mirror.connection.request(path, request)
    const found = this.#withToken.get(host) ?? this.#connectWithToken(host)
    this.#withToken.set(host, found)
    return await (await found).request(path, request)
  }

  /**
   * Requests the download location from the origin, after the mirror has failed with `code`. Only downloads are
   * redirected: the version still comes from the mirror's list, and the mirror must allow it. Undefined if the mirror's
   * error is final.
   */
  async findOriginRedirect(path: string, code: string): Promise<ExecFallbackRedirectToOrigin | undefined> {
    if (!FALLBACK_ERROR_CODES.test(code)) return undefined
    const [, label, item, version, os, arch] = MODULE_LOCATION.exec(path) ?? PROVIDER_ARCHIVE.exec(path) ?? []
    if (label === undefined) return undefined
    const host = decodePath(label)
    const name = `${host}/${item}`
    const [service, rest] =
      os === undefined ? (['modules.v1', ''] as const) : (['providers.v1', `/${os}/${arch}`] as const)
    try {
      const signal = AbortSignal.timeout(ORIGIN_LIMIT_MS)
      const query = new URLSearchParams({ address: decodePath(name), version: decodePath(version ?? '') })
      const decision = await this.#mirror.connection.fetch(`${ORIGIN_FALLBACK_CHECK_PATH}?${query}`, signal)
      if (parseJsonObject(decision)?.allowed !== true) return undefined
      const base = findServiceUrl(await discoverServices(host as Hostname, signal), service)
      const url = new URL(`${item}/${version}/download${rest}`, base)
      const token = url.protocol === 'https:' ? this.#tokens.get(host) : undefined
      const response = await fetchFollowingRedirectsForCli(url, {
        signal,
        headers: token ? { authorization: `Bearer ${token}` } : {},
      })
      if (response.status >= 300) return undefined
      const metadata = parseJsonObject(response.body) ?? {}
      const link = os === undefined ? metadata.location || response.headers['x-terraform-get'] : metadata.download_url
      if (typeof link !== 'string') return undefined
      if (os !== undefined) return { name, status: 302, headers: { location: new URL(link, url).href } }
      const location = resolveModuleLocation(link, url)
      const headers = { 'content-type': 'application/json', 'x-terraform-get': location }
      return { name, status: 200, headers, body: JSON.stringify({ ...metadata, location }) }
    } catch {
      return undefined
    }
  }

  [Symbol.dispose](): void {
    for (const found of this.#withToken.values())
      found.then(
        (connection) => connection[Symbol.dispose](),
        () => undefined,
      )
  }

  async #connectWithToken(host: string): Promise<MirrorConnection> {
    const connection = await connectToBuiltInMirror({
      [formatTfTokenVariableName(host as Hostname)]: this.#tokens.get(host),
    })
    connection.onResponse = this.#mirror.connection.onResponse
    return connection
  }
}
