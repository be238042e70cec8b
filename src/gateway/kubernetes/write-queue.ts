import type { Log } from '../../base/log.ts'
import { getKubeRetryAfterMs, isKubeErrorWithStatus, type KubeApiClient, type KubeApiRequest } from './api-client.ts'

const CONCURRENCY = 4
const TICK_MS = 250
const FIRST_BACKOFF_MS = 1_000
const MAX_BACKOFF_MS = 30_000

/** A change to one object. It names the version that it is based on, so it never overwrites a newer one. */
export interface KubeWriteRequest extends KubeApiRequest {
  /** Identifies the object. */
  readonly id: string
  /** The write is sent only after every reconciliation has requested it for this long. */
  readonly delayMs?: number
}

interface Attempt {
  readonly write: KubeWriteRequest
  readonly backoffMs: number
  /** Infinity while the request is running. */
  repeatAt: number
}

/**
 * Sends the writes of the latest reconciliation until a later one no longer requests them. An identical write is
 * repeated with exponential backoff. That covers failures, writes that the watch has not reported yet, and two replicas
 * that disagree.
 */
export class KubeWriteQueue implements Disposable {
  readonly #client: KubeApiClient
  readonly #log: Log
  readonly #attempts = new Map<string, Attempt>()
  readonly #timer = setInterval(() => this.#sendDue(), TICK_MS)
  #pending = new Map<string, { readonly write: KubeWriteRequest; readonly since: number; isRepeat?: boolean }>()
  #running = 0
  /** `Retry-After` means that the server is overloaded, so it holds back every write. */
  #pausedUntil = 0

  constructor(client: KubeApiClient, log: Log) {
    this.#client = client
    this.#log = log
  }

  /** Replaces all waiting writes. They are sent in this order, in the background. */
  replace(writes: readonly KubeWriteRequest[]): void {
    const now = performance.now()
    const previous = this.#pending
    this.#pending = new Map(writes.map((write) => [write.id, { write, since: previous.get(write.id)?.since ?? now }]))
    for (const [id, { repeatAt }] of this.#attempts) if (now > repeatAt + MAX_BACKOFF_MS) this.#attempts.delete(id)
    this.#sendDue()
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer)
    this.#pending.clear()
  }

  #sendDue(): void {
    const now = performance.now()
    if (now < this.#pausedUntil) return
    for (const pending of this.#pending.values()) {
      if (this.#running === CONCURRENCY) return
      const { write, since } = pending
      const last = this.#attempts.get(write.id)
      if (now < since + (write.delayMs ?? 0) || last?.repeatAt === Infinity) continue
      pending.isRepeat ??= last !== undefined && serializeForComparison(last.write) === serializeForComparison(write)
      if (last === undefined || !pending.isRepeat) void this.#send(write, FIRST_BACKOFF_MS)
      else if (now >= last.repeatAt) void this.#send(write, Math.min(2 * last.backoffMs, MAX_BACKOFF_MS))
      pending.isRepeat = true
    }
  }

  async #send(write: KubeWriteRequest, backoffMs: number): Promise<void> {
    const { method, path } = write
    const attempt = { write, backoffMs, repeatAt: Infinity }
    this.#attempts.set(write.id, attempt)
    this.#running++
    try {
      await this.#client.send(write)
      this.#log.debug({ method, path }, 'wrote to the Kubernetes API')
    } catch (error) {
      this.#pausedUntil = Math.max(this.#pausedUntil, performance.now() + getKubeRetryAfterMs(error))
      // Someone else changed or deleted the object first, usually the other replica. The watch will report it.
      const lostRace = isKubeErrorWithStatus(error, 409) || (method !== 'POST' && isKubeErrorWithStatus(error, 404))
      const fields = { method, path, reason: (error as Error).message }
      this.#log[lostRace ? 'debug' : 'warn'](fields, 'cannot write to the Kubernetes API; retrying')
    }
    attempt.repeatAt = performance.now() + backoffMs
    this.#running--
    this.#sendDue()
  }
}

function serializeForComparison({ body }: KubeWriteRequest): string {
  return JSON.stringify(body, (key, value) => (key === 'resourceVersion' || key === 'lastTransitionTime' ? '' : value))
}
