import type { RequestListener } from 'node:http'
import type { Socket } from 'node:net'

/** Node.js keeps reading requests for as long as their responses are not written, and each takes a few KB. */
const MAX_WAITING = 1_000
const MAX_WAITING_IN_TOTAL = 5_000

/**
 * Handles a connection's pipelined requests one at a time. Node.js would start them all concurrently, each with its own
 * open file and buffers. A connection is closed if it exceeds its own or the global limit on waiting requests.
 */
export function serializePipelinedRequests(handle: RequestListener): RequestListener {
  const queues = new WeakMap<Socket, { length: number }>()
  let total = 0
  const createQueue = (socket: Socket): { length: number } => {
    const queue = { length: 0 }
    queues.set(socket, queue)
    socket.once('close', () => {
      total -= queue.length
    })
    return queue
  }
  return (incoming, outgoing) => {
    // A response gets the socket when all earlier responses have been sent.
    if (outgoing.socket !== null) return handle(incoming, outgoing)
    const { socket } = incoming
    if (socket.destroyed) return
    const queue = queues.get(socket) ?? createQueue(socket)
    total++
    if (++queue.length > MAX_WAITING || total > MAX_WAITING_IN_TOTAL) socket.destroy()
    outgoing.once('socket', () => {
      if (socket.destroyed) return
      total--
      queue.length--
      setImmediate(() => socket.destroyed || handle(incoming, outgoing))
    })
  }
}
