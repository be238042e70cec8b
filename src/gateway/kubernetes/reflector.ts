import { setTimeout as sleep } from 'node:timers/promises'
import type { Log } from '../../base/log.ts'
import { ApiError, getKubeRetryAfterMs, isKubeErrorWithStatus, type KubeApiClient } from './api-client.ts'
import { getNamespacedName, type KubeObject } from './objects.ts'

const PAGE_SIZE = 250
const MAX_PAGES = 4_000
const WATCH_SECONDS = 120
/** After an etcd restore, a watch from a future version reports neither events nor errors. Only relisting helps. */
const RELIST_MS = 600_000
const FIRST_BACKOFF_MS = 250
const MAX_BACKOFF_MS = 5_000

/** A collection of the API, or the one object in it with this name. */
export interface KubeWatchTarget {
  readonly path: string
  readonly name?: string
}

export interface KubeReflectorParts {
  readonly client: KubeApiClient
  readonly log: Log
  readonly onChange: () => void
}

interface Page {
  readonly metadata: { readonly resourceVersion: string; readonly continue?: string }
  readonly items: readonly KubeObject[]
}

type WatchEvent =
  | { readonly type: 'ADDED' | 'MODIFIED' | 'DELETED' | 'BOOKMARK'; readonly object: KubeObject }
  | { readonly type: 'ERROR'; readonly object: Status }

interface Status {
  readonly code: number
  readonly message: string
  readonly details?: { readonly retryAfterSeconds?: number }
}

/**
 * Keeps an in-memory copy of the watched objects up to date until disposed. During an outage, it keeps the last copy.
 */
export class KubeReflector implements Disposable {
  /** By `NAMESPACE/NAME`. Undefined until the first list has arrived. */
  objects: Map<string, KubeObject> | undefined
  /** Set while the copy cannot be updated. `count` is how often the same error has occurred in a row. */
  failure: { readonly error: Error; readonly count: number } | undefined

  readonly #target: KubeWatchTarget
  readonly #parts: KubeReflectorParts
  readonly #stop = new AbortController()
  #backoffMs = FIRST_BACKOFF_MS

  constructor(target: KubeWatchTarget, parts: KubeReflectorParts) {
    this.#target = target
    this.#parts = parts
    void this.#run()
  }

  [Symbol.dispose](): void {
    this.#stop.abort()
  }

  /** Every failure leads to a new list: the API server may have come back with the data of a backup. */
  async #run(): Promise<void> {
    const { signal } = this.#stop
    while (!signal.aborted) {
      try {
        let version = await this.#list()
        const relistAt = performance.now() + RELIST_MS
        while (performance.now() < relistAt) {
          version = await this.#watch(version)
          this.#backoffMs = FIRST_BACKOFF_MS
          await sleep(FIRST_BACKOFF_MS, undefined, { signal })
        }
      } catch (error) {
        // 410 is routine: the server has dropped the history since our version.
        if (!signal.aborted && !isKubeErrorWithStatus(error, 410)) this.#recordFailure(error as Error)
        const pauseMs = getKubeRetryAfterMs(error) + this.#backoffMs * (0.5 + Math.random() / 2)
        await sleep(pauseMs, undefined, { signal }).catch(() => undefined)
        this.#backoffMs = Math.min(2 * this.#backoffMs, MAX_BACKOFF_MS)
      }
    }
  }

  /** @returns the version to watch from */
  async #list(): Promise<string> {
    const { client, log, onChange } = this.#parts
    const objects = new Map<string, KubeObject>()
    let next = ''
    for (let page = 0; page < MAX_PAGES; page++) {
      const path = this.#pathWith({ limit: String(PAGE_SIZE), continue: next })
      const { items, metadata } = await client.send<Page>({ method: 'GET', path })
      for (const item of items) objects.set(getNamespacedName(item), trim(item))
      next = metadata.continue ?? ''
      if (next !== '') continue
      if (this.failure !== undefined) log.info(this.#target, 'reading from the Kubernetes API works again')
      this.objects = objects
      this.failure = undefined
      onChange()
      return metadata.resourceVersion
    }
    throw new Error(`the list has more than ${MAX_PAGES} pages`)
  }

  /** @returns the version to continue from */
  async #watch(resourceVersion: string): Promise<string> {
    const { client, onChange } = this.#parts
    const timeoutSeconds = String(WATCH_SECONDS)
    const path = this.#pathWith({ watch: 'true', allowWatchBookmarks: 'true', resourceVersion, timeoutSeconds })
    const idleMs = (WATCH_SECONDS + 15) * 1000
    let version = resourceVersion
    for await (const { type, object } of client.stream<WatchEvent>(path, idleMs, this.#stop.signal)) {
      if (type === 'ERROR') throw new ApiError(object.code, object.message, object.details?.retryAfterSeconds)
      version = object.metadata.resourceVersion
      if (type === 'BOOKMARK') continue
      if (type === 'DELETED') this.objects?.delete(getNamespacedName(object))
      else this.objects?.set(getNamespacedName(object), trim(object))
      onChange()
    }
    return version
  }

  #recordFailure(error: Error): void {
    const count = this.failure?.error.message === error.message ? this.failure.count + 1 : 1
    this.failure = { error, count }
    const fields = { ...this.#target, reason: error.message }
    if (count === 1) this.#parts.log.warn(fields, 'cannot read from the Kubernetes API; retrying')
    this.#parts.onChange()
  }

  /** A Role with `resourceNames` permits list and watch only with this field selector. */
  #pathWith(query: Record<string, string>): string {
    const { path, name } = this.#target
    return `${path}?${new URLSearchParams({ ...query, ...(name && { fieldSelector: `metadata.name=${name}` }) })}`
  }
}

/** Drops bookkeeping that is often larger than the object itself. */
function trim(object: KubeObject): KubeObject {
  const { managedFields: _, ...metadata } = object.metadata as KubeObject['metadata'] & { managedFields?: unknown }
  Reflect.deleteProperty(metadata.annotations ?? {}, 'kubectl.kubernetes.io/last-applied-configuration')
  return { ...object, metadata }
}
