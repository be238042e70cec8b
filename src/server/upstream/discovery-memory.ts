import { z } from 'zod'
import { isMirrorError } from '../../base/errors.ts'
import type { Log } from '../../base/log.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { DiscoveryDocument, findService, type ServiceName } from '../../terraform/protocol/service-discovery.ts'

/** Keeps discovery documents across restarts. A failing store is logged and never fails a request. */
export interface DiscoveryStore {
  /** The last value that was set for the key, or undefined. Unknown content is ignored. */
  get(key: string): Promise<unknown>
  /** `value` is plain JSON. */
  set(key: string, value: unknown): Promise<void>
}

const SERVICES: readonly ServiceName[] = ['providers.v1', 'modules.v1']

const RememberedDiscovery = z
  .object({ fetchedAt: z.number(), document: DiscoveryDocument })
  .refine(({ document }) => SERVICES.some((service) => findUsable(document, service) !== undefined))
/** A document, and when it was fetched in milliseconds since 1970. */
export type RememberedDiscovery = z.infer<typeof RememberedDiscovery>

/** The last good discovery document of one origin, in memory and in a store for the next start. */
export class DiscoveryMemory {
  readonly #hostname: Hostname
  readonly #store: DiscoveryStore
  readonly #log: Log
  #loading: Promise<void> | undefined
  #cached: RememberedDiscovery | undefined

  constructor(parts: { hostname: Hostname; store: DiscoveryStore; log: Log }) {
    this.#hostname = parts.hostname
    this.#store = parts.store
    this.#log = parts.log
  }

  /** Undefined before the first document; see `load`. */
  get current(): RememberedDiscovery | undefined {
    return this.#cached
  }

  /** Reads the document of an earlier process, unless there is a newer one. Never fails. */
  async load(): Promise<void> {
    if (this.#cached !== undefined) return
    this.#loading ??= this.#load()
    await this.#loading
  }

  /** Replaces the document. Never fails. */
  async save(cached: RememberedDiscovery): Promise<void> {
    this.#cached = cached
    try {
      await this.#store.set(this.#key, cached)
    } catch (error) {
      this.#warn(error, 'could not be saved')
    }
  }

  /** Undefined says nothing about the origin: only a new document can prove that a service does not exist. */
  findService(service: ServiceName): URL | undefined {
    return this.#cached && findUsable(this.#cached.document, service)
  }

  get #key(): string {
    return `discovery/${this.#hostname}`
  }

  async #load(): Promise<void> {
    try {
      const { success, data } = RememberedDiscovery.safeParse(await this.#store.get(this.#key))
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
export function findUsable(document: DiscoveryDocument, service: ServiceName): URL | undefined {
  try {
    return findService(document, service)
  } catch {
    return undefined
  }
}
