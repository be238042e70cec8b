import type { DiskSpaceReservation } from './space-reservation.ts'

export interface DiskSpaceRequest extends PromiseWithResolvers<void> {
  readonly reservation: DiskSpaceReservation
  readonly bytes: number
  /** Milliseconds of `performance.now()`. */
  readonly since: number
  /** Served before all others, which may depend on it. */
  readonly goesFirst: boolean
  /** Bytes that were evicted for it so far. */
  freed: number
}

/** Requests that wait for space. Those of the oldest reservation come first, so that it finishes first. */
export class DiskSpaceRequestQueue {
  readonly #requests: DiskSpaceRequest[] = []

  get size(): number {
    return this.#requests.length
  }

  get head(): DiskSpaceRequest | undefined {
    return this.#requests[0]
  }

  /** Adds a request in order. */
  add(request: DiskSpaceRequest): void {
    const isBefore = (other: DiskSpaceRequest): boolean =>
      request.goesFirst || (!other.goesFirst && request.reservation.sequence < other.reservation.sequence)
    const index = this.#requests.findIndex(isBefore)
    this.#requests.splice(index === -1 ? this.size : index, 0, request)
  }

  /** Does nothing if it is not in the queue. */
  remove(request: DiskSpaceRequest): void {
    const index = this.#requests.indexOf(request)
    if (index !== -1) this.#requests.splice(index, 1)
  }

  /** Call this when another request gets space, because it may take the bytes that were evicted for these. */
  resetFreed(): void {
    for (const request of this.#requests) request.freed = 0
  }

  /** Removes and rejects all requests that match. Calls `onRejected` for each. */
  reject(reason: unknown, matches: (request: DiskSpaceRequest) => boolean = () => true, onRejected?: () => void): void {
    for (const request of this.#requests.filter(matches)) {
      this.remove(request)
      request.reject(reason)
      onRejected?.()
    }
  }
}
