import { readFileSync } from 'node:fs'
import type { Server } from 'node:http'
import type { Socket } from 'node:net'
import type { Log } from '../../base/log.ts'

/** File descriptors for everything but clients: the program, origins, git, the admin API. At most half of all. */
const RESERVED_FILES = 1_024
/** Each connection has a socket, and half of them may read an archive. */
const FILES_PER_CONNECTION = 1.5

/**
 * Tracks a server's connections. Node regards a connection without a request as busy, and does not track one that never
 * finished its TLS handshake. Either would delay a shutdown for minutes.
 */
export class ConnectionTracker {
  /** By both addresses, which a plain socket and the TLS socket above it share. Unix sockets have no addresses. */
  readonly #open = new Map<string | Socket, { readonly socket: Socket; responses: number; isRetired?: true }>()

  /** Beyond `max`, each new connection closes the oldest idle connection, which may be the new one itself. */
  constructor(server: Server, max: number) {
    server.on('connection', (socket: Socket) => {
      const key = getConnectionKey(socket)
      const connection = { socket, responses: 0 }
      this.#open.set(key, connection)
      // A client that reconnects may use the same addresses before the old connection is reported as closed.
      socket.once('close', () => this.#open.get(key) === connection && this.#open.delete(key))
      if (this.#open.size > max) this.closeIdle(1)
    })
    server.on('request', ({ socket }, outgoing) => {
      const connection = this.#open.get(getConnectionKey(socket))
      if (connection === undefined) return
      connection.responses++
      outgoing.once('close', () => {
        connection.responses--
        if (connection.isRetired) connection.socket.destroy()
      })
    })
  }

  /** Closes connections without a running response, the oldest first. */
  closeIdle(count = Number.POSITIVE_INFINITY): void {
    let closed = 0
    for (const [key, { socket, responses }] of this.#open) {
      if (responses > 0) continue
      this.#open.delete(key)
      socket.destroy()
      if (++closed === count) return
    }
  }

  /** Closes each connection that is open now, as soon as its running response has ended. */
  closeAfterResponses(): void {
    this.closeIdle()
    for (const connection of this.#open.values()) connection.isRetired = true
  }

  /** Closes all connections, including those that the HTTP server does not have yet. */
  closeAll(): void {
    for (const { socket } of this.#open.values()) socket.destroy()
  }
}

/** Includes our own address, because one client port may be connected to two of them. */
function getConnectionKey(socket: Socket): string | Socket {
  const { remoteAddress, remotePort, localAddress, localPort } = socket
  return remoteAddress === undefined ? socket : `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`
}

/** Lowers a number of client connections, with a warning, until they cannot use up the process's file descriptors. */
export function capConnectionsToUlimit(configured: number, log: Log, openFiles = readOpenFilesLimit()): number {
  const maxConnections = Math.floor(Math.max(openFiles - RESERVED_FILES, openFiles / 2) / FILES_PER_CONNECTION)
  if (maxConnections >= configured) return configured
  const needed = Math.ceil(configured * FILES_PER_CONNECTION) + RESERVED_FILES
  log.warn({ openFiles, maxConnections }, `listen.maxConnections is lowered; raise ulimit -n to ${needed}`)
  return maxConnections
}

function readOpenFilesLimit(): number {
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? 'Infinity')
  } catch {
    return Number.POSITIVE_INFINITY
  }
}
