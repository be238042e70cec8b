import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { interceptGatewaySocketReads } from './backend-agent.ts'

/** From this size on, bypassing the parser saves more than a new connection costs. */
export const GATEWAY_LARGE_BODY_THRESHOLD_BYTES = 2 * 1024 * 1024

const BUFFER_BYTES = 256 * 1024
const MAX_IDLE_BUFFERS = 16

const idleBuffers: Buffer[] = []

/**
 * Relays a body of known length, at the pace of the client. Node's HTTP parser allocates a buffer for each TLS record,
 * which costs more than the encryption. So the bytes go from the socket into reused buffers instead. The parser never
 * sees the end of the body, so the connection to the backend is closed afterwards.
 */
export class GatewayLargeBodyRelay {
  readonly #backend: Socket
  readonly #response: ServerResponse
  #remaining: number
  #buffer: Buffer | undefined
  #filled = 0
  #unfinishedWrites = 0
  #isFlushScheduled = false

  constructor(backendResponse: IncomingMessage, response: ServerResponse, length: number) {
    this.#backend = backendResponse.socket
    this.#response = response
    this.#remaining = length
    backendResponse.on('data', (bytes: Buffer) => this.#append(bytes))
    interceptGatewaySocketReads(this.#backend, (bytes) => {
      // Bytes that are still on their way through the parser must not be overtaken.
      if (this.#backend.readableLength > 0 || backendResponse.readableLength > 0) return false
      this.#append(bytes)
      return true
    })
  }

  #append(bytes: Buffer): void {
    const end = Math.min(bytes.length, this.#remaining)
    for (let start = 0; start < end; ) {
      this.#buffer ??= idleBuffers.pop() ?? Buffer.allocUnsafeSlow(BUFFER_BYTES)
      const copied = bytes.copy(this.#buffer, this.#filled, start, end)
      start += copied
      this.#filled += copied
      if (this.#filled === BUFFER_BYTES) this.#flush()
    }
    this.#remaining -= end
    if (this.#remaining > 0) {
      this.#scheduleFlush()
      return
    }
    this.#flush()
    this.#response.end()
    this.#backend.destroy()
  }

  /** Collects what one turn of the event loop reads, so a slow backend's bytes do not wait for a full buffer. */
  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return
    this.#isFlushScheduled = true
    setImmediate(() => {
      this.#isFlushScheduled = false
      this.#flush()
    })
  }

  #flush(): void {
    const buffer = this.#buffer
    if (buffer === undefined) return
    const bytes = buffer.subarray(0, this.#filled)
    this.#buffer = undefined
    this.#filled = 0
    if (++this.#unfinishedWrites > 1) this.#backend.pause()
    this.#response.write(bytes, (error) => {
      if (error) return
      if (idleBuffers.length < MAX_IDLE_BUFFERS) idleBuffers.push(buffer)
      if (--this.#unfinishedWrites === 1) this.#backend.resume()
    })
  }
}
