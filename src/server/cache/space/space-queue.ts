import type { SpaceReservation } from './space-reservation.ts'

export interface SpaceRequest extends PromiseWithResolvers<void> {
  readonly reservation: SpaceReservation
  readonly bytes: number
  /** Milliseconds of `performance.now()`. */
  readonly since: number
  /** Served before all others, which may depend on it. */
  readonly goesFirst: boolean
  /** Bytes that were evicted for it so far. */
  freed: number
}

/** Requests that wait for space. Those of the oldest reservation come first, so that it finishes first. */
export class SpaceQueue {
  readonly #requests: SpaceRequest[] = []

  get size(): number {
    return this.#requests.length
  }

  get head(): SpaceRequest | undefined {
    return this.#requests[0]
  }

  /** Adds a request in order. */
  add(request: SpaceRequest): void {
    const isBefore = (other: SpaceRequest): boolean =>
      request.goesFirst || (!other.goesFirst && request.reservation.sequence < other.reservation.sequence)
    const index = this.#requests.findIndex(isBefore)
    this.#requests.splice(index === -1 ? this.size : index, 0, request)
  }

  /** Does nothing if it is not in the queue. */
  remove(request: SpaceRequest): void {
    const index = this.#requests.indexOf(request)
    if (index !== -1) this.#requests.splice(index, 1)
  }

  /** Call this when another request gets space, because it may take the bytes that were evicted for these. */
  resetFreed(): void {
    for (const request of this.#requests) request.freed = 0
  }

  /** Removes and rejects all requests that match. Calls `onRejected` for each. */
  reject(reason: unknown, matches: (request: SpaceRequest) => boolean = () => true, onRejected?: () => void): void {
    for (const request of this.#requests.filter(matches)) {
      this.remove(request)
      request.reject(reason)
      onRejected?.()
    }
  }
}
