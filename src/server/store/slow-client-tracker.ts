import { MirrorError } from '../../base/errors.ts'

/** When space is needed, clients slower than this lose their hold on a blob. */
const MIN_BYTES_PER_SECOND = 100_000
/** How long a client may stall. Socket buffers report the progress of a steady client only in bursts. */
const MAX_CREDIT_MS = 15_000

/** Counts the bytes of a blob that are sent to one client. Dispose of it when the transfer ends. */
export interface SlowClientDownloadMeter extends Disposable {
  sent(bytes: number): void
}

/** The clients behind one hold, and whether they keep up with the minimum rate. */
export class SlowClientTracker {
  /** Each byte moves `dueAt`, the time from which the client counts as slow. */
  readonly #clients = new Set<{ dueAt: number; readonly drop: (reason: MirrorError) => void }>()

  /** `drop` must end the transfer. */
  add(drop: (reason: MirrorError) => void): SlowClientDownloadMeter {
    const client = { dueAt: performance.now() + MAX_CREDIT_MS, drop }
    this.#clients.add(client)
    return {
      sent(bytes) {
        const now = performance.now()
        const earnedMs = (1_000 * bytes) / MIN_BYTES_PER_SECOND
        client.dueAt = Math.min(now + MAX_CREDIT_MS, Math.max(now, client.dueAt) + earnedMs)
      },
      [Symbol.dispose]: () => this.#clients.delete(client),
    }
  }

  /** False without clients: then the mirror itself uses the blob. */
  get areSlow(): boolean {
    const now = performance.now()
    return this.#clients.size > 0 && [...this.#clients].every(({ dueAt }) => dueAt < now)
  }

  drop(): void {
    const message = `closed a download that was slower than ${MIN_BYTES_PER_SECOND / 1_000} kB/s, because the cache needs its space`
    for (const { drop } of this.#clients) drop(new MirrorError('STORAGE_FULL', message, { operation: 'send' }))
  }
}
