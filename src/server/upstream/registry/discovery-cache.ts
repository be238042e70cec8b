import { hash } from 'node:crypto'
import { z } from 'zod'
import { isMirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import {
  DiscoveryDocument,
  findServiceUrl,
  type RegistryServiceName,
} from '../../../terraform/protocol/service-discovery.ts'

/**
 * Keeps discovery documents and computed archive digests across restarts. During discovery, a failing store is logged
 * and never fails a request.
 */
export interface UpstreamKeyValueStore {
  /** The last value that was set for the key, or undefined. Unknown content is ignored. */
  get(key: string): Promise<unknown>
  /** `value` is plain JSON. */
  set(key: string, value: unknown): Promise<void>
}

const SERVICES: readonly RegistryServiceName[] = ['providers.v1', 'modules.v1']

const CachedDiscoveryDocument = z
  .object({ fetchedAt: z.number(), document: DiscoveryDocument })
  .refine(({ document }) => SERVICES.some((service) => findValidServiceUrl(document, service) !== undefined))
/** A document, and when it was fetched in milliseconds since 1970. */
export type CachedDiscoveryDocument = z.infer<typeof CachedDiscoveryDocument>

/** The last good discovery document of one origin, in memory and in a store for the next start. */
export class DiscoveryDocumentCache {
  readonly #hostname: Hostname
  readonly #key: string
  readonly #store: UpstreamKeyValueStore
  readonly #log: Log
  #loading: Promise<void> | undefined
  #cached: CachedDiscoveryDocument | undefined

  constructor(parts: { hostname: Hostname; url: string | undefined; store: UpstreamKeyValueStore; log: Log }) {
    this.#hostname = parts.hostname
    // The document of an earlier `url` would send requests, and the token, to the old server.
    this.#key = `discovery/${parts.hostname}${parts.url === undefined ? '' : `/${hash('sha256', parts.url)}`}`
    this.#store = parts.store
    this.#log = parts.log
  }

  /** Undefined before the first document; see `load`. */
  get current(): CachedDiscoveryDocument | undefined {
    return this.#cached
  }

  /** Reads the document of an earlier process, unless there is a newer one. Never fails. */
  async load(): Promise<void> {
    if (this.#cached !== undefined) return
    this.#loading ??= this.#load()
    await this.#loading
  }

  /** Replaces the document. Never fails. */
  async save(cached: CachedDiscoveryDocument): Promise<void> {
    this.#cached = cached
    try {
      await this.#store.set(this.#key, cached)
    } catch (error) {
      this.#warn(error, 'could not be saved')
    }
  }

  /** Undefined says nothing about the origin: only a new document can prove that a service does not exist. */
  findService(service: RegistryServiceName): URL | undefined {
    return this.#cached && findValidServiceUrl(this.#cached.document, service)
  }

  async #load(): Promise<void> {
    try {
      const { success, data } = CachedDiscoveryDocument.safeParse(await this.#store.get(this.#key))
      if (success) this.#cached ??= data
    } catch (error) {
      this.#loading = undefined
      this.#warn(error, 'could not be read')
    }
  }

  #warn(error: unknown, what: string): void {
    const fields = isMirrorError(error) ? { code: error.code, reason: error.message } : { reason: String(error) }
    this.#log.warn({ hostname: this.#hostname, ...fields }, `the discovery document ${what}`)
  }
}

/** The URL of a service; also undefined if no client would use the URL in the document. */
export function findValidServiceUrl(document: DiscoveryDocument, service: RegistryServiceName): URL | undefined {
  try {
    return findServiceUrl(document, service)
  } catch {
    return undefined
  }
}
