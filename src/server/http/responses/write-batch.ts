import type { Socket } from 'node:net'

/**
 * Writes the short responses of one event loop tick together, after all its reads. That takes a fifth less CPU time
 * than alternating reads and writes.
 */
export class SocketWriteBatch {
  #waiting = new Map<Socket, string>()

  /** Whether a response for this socket is waiting. */
  has(socket: Socket): boolean {
    return this.#waiting.has(socket)
  }

  /**
   * Writes `text` as Latin-1 at the end of this event loop iteration. No other response may be waiting for the socket.
   */
  add(socket: Socket, text: string): void {
    if (this.#waiting.set(socket, text).size === 1) setImmediate(() => this.flush())
  }

  /** Writes everything now. Call it before anything else writes to one of the sockets, or ends it. */
  flush(): void {
    for (const [socket, text] of this.#waiting) socket.write(text, 'latin1')
    // With `clear()`, V8 moves the dead responses to its old generation, which measured 75 MB more.
    this.#waiting = new Map()
  }
}
