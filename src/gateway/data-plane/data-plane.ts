import type { Log } from '../../base/log.ts'
import type { GatewayRoutingTable } from '../routing-table.ts'
import { GatewayBackendHttpAgent } from './backend-agent.ts'
import { GatewayPortServer } from './port-server.ts'
import type { GatewayHandlerParts } from './request-handler.ts'

/** Serves a routing table. A new table never interrupts a running request. The caller must call `close`. */
export class GatewayDataPlane {
  readonly #host: string | undefined
  readonly #parts: GatewayHandlerParts
  readonly #servers = new Map<number, GatewayPortServer>()
  readonly #draining = new Map<GatewayPortServer, Promise<unknown>>()

  /** @param host the address to listen on; undefined for all */
  constructor(host: string | undefined, log: Log) {
    this.#host = host
    this.#parts = { agent: new GatewayBackendHttpAgent(), log }
  }

  /** Opens, updates and closes ports. A port that cannot be opened is tried again with the next table. */
  async apply(table: GatewayRoutingTable): Promise<void> {
    for (const [podPort, server] of this.#servers) {
      const port = table.get(podPort)
      if (port !== undefined && server.canServe(port)) {
        server.update(port)
        continue
      }
      server.removeRoutes()
      this.#drain(podPort, server)
    }
    for (const [podPort, port] of table) {
      if (this.#servers.has(podPort)) continue
      const server = new GatewayPortServer(port, this.#parts)
      if (!(await server.listen(podPort, this.#host))) continue
      this.#servers.set(podPort, server)
      this.#parts.log.info({ gateway: port.gateway, port: port.port, podPort }, 'listening')
    }
  }

  /** Stops accepting connections, and cuts off requests that still run after `graceMs`. */
  async close(graceMs: number): Promise<void> {
    for (const [podPort, server] of this.#servers) this.#drain(podPort, server)
    const timer = setTimeout(() => {
      for (const server of this.#draining.keys()) server.destroy()
    }, graceMs)
    await Promise.all(this.#draining.values())
    clearTimeout(timer)
    this.#parts.agent.destroy()
  }

  #drain(podPort: number, server: GatewayPortServer): void {
    this.#servers.delete(podPort)
    const drained = server.drain().then(() => this.#draining.delete(server))
    this.#draining.set(server, drained)
  }
}
