import { performance } from 'node:perf_hooks'
import { pipeline, Readable, type Transform } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { createBrotliDecompress, createGunzip, createInflate, createZstdDecompress } from 'node:zlib'
import type { UpstreamMetricsObserver } from './observer.ts'
import type { StreamingOriginResponse } from './response.ts'
import {
  invalidUpstreamResponseError,
  toUpstreamError,
  truncatedResponseError,
  type UpstreamErrorContext,
  WaitExceeded,
} from './upstream-errors.ts'

export interface UpstreamBodyReadOptions {
  readonly signal: AbortSignal
  readonly observer: UpstreamMetricsObserver
  /** How long the upstream may send nothing. Time in which no one reads does not count. */
  readonly idleTimeoutMs: number
  /** Lowest average over each `idleTimeoutMs` of waiting; 0 for no minimum. */
  readonly minBytesPerSecond: number
}

const maxEncodings = 4

const DECODERS = new Map<string, () => Transform>([
  ['gzip', createGunzip],
  ['x-gzip', createGunzip],
  ['deflate', createInflate],
  ['br', createBrotliDecompress],
  ['zstd', createZstdDecompress],
])

/**
 * The content encodings of a response, outermost last. Like clients, this ignores unknown encodings, because object
 * stores echo whatever was set at upload, such as `aws-chunked` or `UTF-8`.
 */
export function parseContentEncodings(response: StreamingOriginResponse): readonly string[] {
  // A proxy that repeats the header has not encoded the body again.
  const headers = new Set([response.headers['content-encoding'] ?? []].flat())
  return [...headers]
    .flatMap((header) => header.split(','))
    .map((name) => name.trim().toLowerCase())
    .filter((name) => DECODERS.has(name))
}

/**
 * Reads and decodes a response body, in constant memory. Leaving the loop early closes the connection.
 * @throws MirrorError `UPSTREAM_INVALID` for a broken encoding, or AttemptFailed if the body is truncated, stalled or
 *   too slow
 */
export async function* readDecodedBody(
  response: StreamingOriginResponse,
  options: UpstreamBodyReadOptions,
): AsyncGenerator<Buffer, void, undefined> {
  const context: UpstreamErrorContext = { url: response.url, signal: options.signal }
  try {
    const decoders = createDecoders(response)
    const wire = readWire(response, options)
    yield* decoders.length === 0 ? wire : decode(wire, decoders, context)
  } finally {
    response.body.destroy()
  }
}

/**
 * Reads up to `maxBytes` of the decoded body, and discards the rest.
 * @throws the errors of `readDecodedBody`
 */
export async function readBodyStart(
  response: StreamingOriginResponse,
  options: UpstreamBodyReadOptions,
  maxBytes: number,
): Promise<Buffer> {
  const chunks: Buffer[] = []
  let length = 0
  for await (const chunk of readDecodedBody(response, options)) {
    chunks.push(chunk)
    length += chunk.length
    if (length >= maxBytes) break
  }
  return Buffer.concat(chunks).subarray(0, maxBytes)
}

async function* decode(
  wire: AsyncGenerator<Buffer, void, undefined>,
  decoders: readonly Transform[],
  { url, signal }: UpstreamErrorContext,
): AsyncGenerator<Buffer, void, undefined> {
  const first = await wire.next()
  // registry.terraform.io has marked responses without a body as gzip.
  if (first.done) return
  let wireError: unknown
  const source = Readable.from(wire, { objectMode: false }).on('error', (error) => {
    wireError = error
  })
  source.unshift(first.value)
  const decoded = pipeline([source, ...decoders], () => undefined)
  try {
    for await (const chunk of Readable.prototype.iterator.call(decoded)) yield chunk
  } catch (error) {
    if (wireError !== undefined) throw wireError
    if (signal.aborted) throw toUpstreamError(error, { url, signal })
    // A truncated body without a declared length looks complete. Only its encoding shows that the end is missing.
    if (error instanceof Error && 'code' in error && error.code === 'Z_BUF_ERROR') {
      throw truncatedResponseError(url, 'the response was interrupted', error)
    }
    throw invalidUpstreamResponseError(url, 'its content encoding is broken', error)
  }
}

function createDecoders(response: StreamingOriginResponse): Transform[] {
  const encodings = parseContentEncodings(response)
  if (encodings.length > maxEncodings)
    throw invalidUpstreamResponseError(response.url, `it has ${encodings.length} content encodings`)
  return encodings.toReversed().flatMap((encoding) => DECODERS.get(encoding)?.() ?? [])
}

async function* readWire(
  response: StreamingOriginResponse,
  options: UpstreamBodyReadOptions,
): AsyncGenerator<Buffer, void, undefined> {
  const { body, url } = response
  const { observer, signal, idleTimeoutMs } = options
  const rate = new MinimumRate(options)
  const chunks = body.iterator({ destroyOnReturn: true })
  let waiting = false
  // Refreshing one timer costs a tenth of creating one for each wait.
  const timer = setTimeout(() => {
    if (waiting) body.destroy(new WaitExceeded(`no data for ${idleTimeoutMs} ms`, idleTimeoutMs))
  }, idleTimeoutMs)
  try {
    for (;;) {
      waiting = true
      timer.refresh()
      const started = performance.now()
      // TLS delivers 16 kB at a time. Waiting joins all that has arrived, so that later steps run less often.
      // The wait counts toward the minimum rate, or else a busy process would never notice a slow upstream.
      if (body.readableDidRead) await nextTurn()
      const next = await chunks.next()
      waiting = false
      if (next.done === true) return
      observer.received(url.host, next.value.length)
      rate.count(next.value.length, performance.now() - started)
      yield next.value
    }
  } catch (error) {
    if (error instanceof WaitExceeded || signal.aborted) throw toUpstreamError(error, { url, signal })
    throw truncatedResponseError(url, 'the response was interrupted', error)
  } finally {
    clearTimeout(timer)
    body.destroy()
  }
}

/** Measures only the time spent waiting for the upstream, so a slow client never counts against it. */
class MinimumRate {
  readonly #windowMs: number
  readonly #minBytesPerSecond: number
  #waitedMs = 0
  #bytes = 0

  constructor(options: UpstreamBodyReadOptions) {
    this.#windowMs = options.idleTimeoutMs
    this.#minBytesPerSecond = options.minBytesPerSecond
  }

  /** @throws WaitExceeded if the average of a window is below the minimum */
  count(bytes: number, waitedMs: number): void {
    this.#bytes += bytes
    this.#waitedMs += waitedMs
    if (this.#waitedMs < this.#windowMs) return
    const bytesPerSecond = Math.round((this.#bytes * 1_000) / this.#waitedMs)
    if (bytesPerSecond < this.#minBytesPerSecond) {
      throw new WaitExceeded(
        `${bytesPerSecond} bytes/s is below the minimum of ${this.#minBytesPerSecond}`,
        Math.round(this.#waitedMs),
      )
    }
    this.#waitedMs = 0
    this.#bytes = 0
  }
}
