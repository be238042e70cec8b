import type { InjectedFault } from '../../fixtures/origin/fault.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import type { RecordedRequest } from '../../fixtures/origin/origin-request.ts'
import type { CpuContentionMonitor } from './cpu-contention-monitor.ts'

/** A request that the mirror has given up may take a moment to end at the origin. */
const LINGER_MS = 700
/** On a busy machine it takes longer. */
const MAX_CHECKS = 10

/** Detects concurrent requests to the origin for the same archive. */
export class DuplicateDownloadDetector {
  /** Keys of requests that ran side by side for long. */
  readonly found: string[] = []
  readonly #origin: TestOrigin
  readonly #machine: CpuContentionMonitor
  #fault: InjectedFault | undefined

  constructor(origin: TestOrigin, machine: CpuContentionMonitor) {
    this.#origin = origin
    this.#machine = machine
    this.renew()
  }

  /**
   * Observes requests through a fault that never matches. The newest fault is evaluated first, so call this after each
   * new fault and reset.
   */
  renew(): void {
    this.#fault?.clear()
    this.#fault = this.#origin.fault({ kind: 'archive', when: (request) => this.#watch(request) }, {})
  }

  #watch(request: RecordedRequest): false {
    const duplicates = this.#origin.requests.filter((other) => other !== request && isPending(other, request.key))
    if (duplicates.length > 0) this.#checkLater(request, duplicates, 1)
    return false
  }

  #checkLater(request: RecordedRequest, duplicates: readonly RecordedRequest[], attempt: number): void {
    const from = performance.now()
    const check = (): void => {
      const { key } = request
      if (!isPending(request, key) || !duplicates.some((duplicate) => isPending(duplicate, key))) return
      const busy = this.#machine.busyMs({ from, to: performance.now() }) > 0
      if (busy && attempt < MAX_CHECKS) this.#checkLater(request, duplicates, attempt + 1)
      else this.found.push(key)
    }
    setTimeout(check, LINGER_MS).unref()
  }
}

function isPending({ key, outcome }: RecordedRequest, wanted: string): boolean {
  return key === wanted && outcome === 'pending'
}
