import { MirrorError } from '../../../base/errors.ts'
import { isJsonObject, type JsonObject } from '../../../base/json.ts'
import { redactUrl } from '../../../base/redaction.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import { formatProviderAddress, type ProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import { type ProviderVersionList, parseProviderVersions } from '../../../terraform/protocol/provider-versions.ts'
import type { OriginPlatformMetadata, UnverifiedRelease } from '../../../terraform/protocol/unverified-release.ts'
import type { OriginClient, UpstreamMetadataResponse } from '../http-client.ts'
import type {
  ArchiveDownloadStream,
  ProviderUpstream,
  UpstreamProviderReleaseQuery,
  UpstreamRequestContext,
} from '../provider-upstream.ts'
import { ChecksumsUrlPredictor } from './checksums-url-predictor.ts'
import type { ServiceDiscoveryClient } from './discovery.ts'
import { withProviderServiceUrl } from './early-request.ts'
import {
  assertNoBlockPageForDetails,
  invalidRegistryResponseError,
  parseRegistryJsonResponse,
  unexpectedStatusError,
} from './origin-response.ts'
import { fetchRegistryReleaseMetadata } from './release-metadata-fetch.ts'

export interface RegistryProviderUpstreamOptions {
  /** The origin's host as in provider addresses. */
  readonly hostname: Hostname
  /** Belongs to the caller, who closes it. */
  readonly client: OriginClient
  readonly discovery: ServiceDiscoveryClient
  /** Limit of one archive in bytes. */
  readonly maxArchiveBytes: number
}

const MAX_METADATA_BYTES = 5_000_000

/** An origin that speaks the provider registry protocol. */
export class RegistryProviderUpstream implements ProviderUpstream {
  readonly #options: RegistryProviderUpstreamOptions
  readonly #predictor = new ChecksumsUrlPredictor()

  constructor(options: RegistryProviderUpstreamOptions) {
    this.#options = options
  }

  async versions(address: ProviderAddress, request: UpstreamRequestContext): Promise<ProviderVersionList> {
    const response = await this.#fetch('versions', address, request)
    const upstreamUrl = redactUrl(response.url)
    if (response.status === 404) throw this.#notFound(address, upstreamUrl, response.note)
    if (response.status !== 200)
      throw unexpectedStatusError(response, `the list of versions of ${formatProviderAddress(address)} returned status`)
    const list = parseProviderVersions(parseRegistryJsonResponse(response), { host: response.url.host, upstreamUrl })
    return { ...list, isStale: response.isStale }
  }

  async details(address: ProviderAddress, spelling: string, request: UpstreamRequestContext): Promise<JsonObject> {
    const response = await this.#fetch(encodeURIComponent(spelling), address, request)
    assertNoBlockPageForDetails(response)
    const name = formatProviderAddress(address)
    if (response.status === 404) {
      const upstreamUrl = redactUrl(response.url)
      const message = `${address.hostname} has no details of ${name} ${spelling}: ${upstreamUrl} returned 404`
      const fields = { address: name, version: spelling, upstreamUrl, upstreamStatus: 404 }
      throw new MirrorError('VERSION_NOT_FOUND', message, fields)
    }
    if (response.status !== 200)
      throw unexpectedStatusError(response, `the details of ${name} ${spelling} returned status`)
    const details = parseRegistryJsonResponse(response)
    if (!isJsonObject(details)) throw invalidRegistryResponseError(response, 'no object')
    return details
  }

  async release(query: UpstreamProviderReleaseQuery, request: UpstreamRequestContext): Promise<UnverifiedRelease> {
    const { client, discovery } = this.#options
    const { url } = await discovery.serviceBase('providers.v1', request)
    const base = providerBase(query.address, url)
    return await fetchRegistryReleaseMetadata(query, { client, base, request, predictor: this.#predictor })
  }

  openArchive(
    published: Pick<OriginPlatformMetadata, 'archiveUrl'>,
    request: UpstreamRequestContext,
  ): Promise<ArchiveDownloadStream> {
    return this.#options.client.openArchive({
      url: published.archiveUrl,
      signal: request.signal,
      hops: request.hops,
      maxBytes: this.#options.maxArchiveBytes,
    })
  }

  /** Fetches metadata by its path below `NAMESPACE/TYPE/`. */
  async #fetch(
    path: string,
    address: ProviderAddress,
    request: UpstreamRequestContext,
  ): Promise<UpstreamMetadataResponse> {
    return await withProviderServiceUrl(this.#options, request, (service, signal) =>
      this.#options.client.fetchMetadata({
        url: new URL(path, providerBase(address, service)),
        signal,
        hops: request.hops,
        memory: request.memory,
        maxBytes: MAX_METADATA_BYTES,
        trusted: true,
      }),
    )
  }

  #notFound({ namespace, type, hostname }: ProviderAddress, upstreamUrl: string, note = ''): MirrorError {
    const message = `${this.#options.hostname} has no provider ${namespace}/${type}: ${upstreamUrl} returned 404${note}`
    const address = formatProviderAddress({ hostname, namespace, type })
    return new MirrorError('PROVIDER_NOT_FOUND', message, { address, upstreamUrl, upstreamStatus: 404 })
  }
}

/** URL of `NAMESPACE/TYPE/` below the origin's service. */
function providerBase({ namespace, type }: ProviderAddress, service: URL): URL {
  return new URL(`${encodeURIComponent(namespace)}/${encodeURIComponent(type)}/`, service)
}
