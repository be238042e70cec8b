import { hash } from 'node:crypto'
import { type KubeService, sortKubeObjectsByAge } from '../kubernetes/objects.ts'

/** Unprivileged, and below the ports that Linux picks for outgoing connections. */
const FIRST_PORT = 10_000
const PORT_COUNT = 22_000

/**
 * Assigns a pod port to each Gateway port. The Services record it as `targetPort`, so replicas agree without talking to
 * each other. If two Services claim one port, the older Service keeps it.
 */
export class PodPortAllocator {
  readonly #assigned = new Map<string, number>()
  readonly #taken = new Set<number>()

  constructor(services: readonly KubeService[]) {
    for (const { metadata, spec } of sortKubeObjectsByAge(services)) {
      for (const { port, targetPort } of spec.ports ?? []) {
        if (typeof targetPort !== 'number' || targetPort < FIRST_PORT || this.#taken.has(targetPort)) continue
        this.#assigned.set(`${metadata.name}:${port}`, targetPort)
        this.#taken.add(targetPort)
      }
    }
  }

  /** The recorded port, or else a free one. Undefined if none is left. */
  assign(serviceName: string, port: number): number | undefined {
    const key = `${serviceName}:${port}`
    if (this.#assigned.has(key)) return this.#assigned.get(key)
    // Starting at a hash, replicas pick the same port in whichever order they learn of new Gateways.
    const start = hash('sha256', key, 'buffer').readUInt32BE()
    for (let step = 0; step < PORT_COUNT; step++) {
      const candidate = FIRST_PORT + ((start + step) % PORT_COUNT)
      if (this.#taken.has(candidate)) continue
      this.#taken.add(candidate)
      return candidate
    }
    return undefined
  }
}
