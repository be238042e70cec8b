import type { RequestListener } from 'node:http'
import type { Socket } from 'node:net'

/** Node.js keeps reading requests for as long as their answers are not written, and each takes a few KB. */
const MAX_WAITING = 1_000

/**
 * Handles the pipelined requests of a connection one after another. Node.js would start all of them at once, each with its
 * own open file and buffers. A connection with more than 1,000 waiting requests is closed.
 */
export function oneAtATime(handle: RequestListener): RequestListener {
  const queues = new WeakMap<Socket, { length: number }>()
  return (incoming, outgoing) => {
    // An answer gets the socket when all earlier ones have left.
    if (outgoing.socket !== null) return handle(incoming, outgoing)
    const { socket } = incoming
    const queue = queues.get(socket) ?? { length: 0 }
    queues.set(socket, queue)
    if (++queue.length > MAX_WAITING) socket.destroy()
    outgoing.once('socket', () => {
      queue.length--
      setImmediate(() => socket.destroyed || handle(incoming, outgoing))
    })
  }
}
