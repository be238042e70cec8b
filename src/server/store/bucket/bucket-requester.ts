import { Readable } from 'node:stream'
import { awaitUnlessAborted } from '../../../base/concurrency/await-unless-aborted.ts'
import { isMirrorError, MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import type { BucketMetricsObserver, BucketUploadSource } from './bucket.ts'
import {
  type BucketFailure,
  type BucketOperation,
  createBucketError,
  type FailedBucketRequest,
} from './bucket-error.ts'

/** SeaweedFS takes up to 18 seconds to decide between concurrent writers of one object. */
const IDLE_TIMEOUT_MS: Readonly<Record<BucketOperation, number>> = {
  read: 10_000,
  list: 10_000,
  delete: 10_000,
  write: 30_000,
}
/** Leaves time for a pause that the server requests. */
const MIN_IDLE_TIMEOUT_MS = 2_000

export interface BucketOptions {
  readonly observer?: BucketMetricsObserver
  readonly log?: Log
  /** Shortens the time that a request waits for an unresponsive server. */
  readonly maxIdleMs?: number
}

/** What a requester needs to know about the adapter's protocol. */
export interface BucketProtocol {
  /** As in `Bucket`. */
  readonly name: string
  /** Gets credentials, or returns at once if the adapter has them. */
  signIn(): Promise<unknown>
  explain(error: unknown, request: FailedBucketRequest): BucketFailure
}

/** A running request. */
export interface BucketRequest {
  readonly abortSignal: AbortSignal
  restartTimeout(): void
  /** Restarts the time limit with each chunk. */
  watch(bytes: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array>
}

/**
 * Runs the requests of a `Bucket` adapter with time limits, metrics and explained errors, and tracks the server's
 * clock. Disposing of it aborts running requests.
 */
export class BucketRequester implements Disposable {
  readonly #protocol: BucketProtocol
  readonly #observer: BucketMetricsObserver | undefined
  readonly #maxIdleMs: number
  readonly #closed = new AbortController()
  /** The server's time minus `performance.now()`. */
  #clockOffset: number | undefined
  /** When the first request since the last sign of life started. */
  #unresponsiveSince: number | undefined

  constructor(protocol: BucketProtocol, { observer, maxIdleMs = Infinity }: BucketOptions) {
    this.#protocol = protocol
    this.#observer = observer
    this.#maxIdleMs = Math.max(maxIdleMs, MIN_IDLE_TIMEOUT_MS)
  }

  /** As in `Bucket`. */
  now(): number {
    return this.#clockOffset === undefined ? Date.now() : Math.round(performance.now() + this.#clockOffset)
  }

  /** As in `Bucket`. */
  unresponsiveForMs(): number {
    return this.#unresponsiveSince === undefined ? 0 : performance.now() - this.#unresponsiveSince
  }

  /** The adapter calls it for each response, whatever its status, with the `Date` header. */
  recordResponse(date = ''): void {
    this.#unresponsiveSince = undefined
    const offset = Date.parse(date) - performance.now()
    const behindMs = (this.#clockOffset ?? Number.NEGATIVE_INFINITY) - offset
    // The header is rounded down and takes time to arrive. So the highest estimate is the best, unless the clock was
    // set back. A missing header gives NaN, which fails both comparisons.
    if (behindMs < 0 || behindMs > IDLE_TIMEOUT_MS.write) this.#clockOffset = offset
  }

  /** @throws MirrorError `BUCKET_UNAVAILABLE`, `BUCKET_REFUSED`, or that of `send`; the reason of `cancelSignal` */
  run<T>(
    operation: BucketOperation,
    send: (request: BucketRequest) => Promise<T>,
    cancelSignal?: AbortSignal,
  ): Promise<T> {
    return this.#run({ operation, uploadSize: 0 }, send, cancelSignal)
  }

  /** As `run`, for a write of a blob or a part of one, with this many bytes. */
  upload<T>(uploadSize: number, send: (request: BucketRequest) => Promise<T>): Promise<T> {
    return this.#run({ operation: 'write', uploadSize }, send)
  }

  async #run<T>(
    { operation, uploadSize }: { operation: BucketOperation; uploadSize: number },
    send: (request: BucketRequest) => Promise<T>,
    cancelSignal?: AbortSignal,
  ): Promise<T> {
    const ended = new AbortController()
    const silentMs = Math.min(IDLE_TIMEOUT_MS[operation], this.#maxIdleMs)
    const timer = setTimeout(() => ended.abort(), silentMs)
    const abortSignal = AbortSignal.any([ended.signal, this.#closed.signal, ...(cancelSignal ? [cancelSignal] : [])])
    const restartTimeout = (): void => void timer.refresh()
    const onChunk = (): void => {
      restartTimeout()
      this.#unresponsiveSince = undefined
    }
    async function* watch(bytes: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
      for await (const chunk of bytes) {
        onChunk()
        yield chunk
      }
    }
    let hasCredentials = false
    this.#unresponsiveSince ??= performance.now()
    try {
      // A step of its own, so that a failure to sign in is not blamed on the bucket's server.
      await awaitUnlessAborted(this.#protocol.signIn(), abortSignal)
      hasCredentials = true
      const result = await awaitUnlessAborted(send({ abortSignal, restartTimeout, watch }), abortSignal)
      this.#observer?.requested(operation, 'answered', { uploadSize })
      return result
    } catch (error) {
      const isTimedOut = ended.signal.aborted
      if (!isTimedOut) this.#unresponsiveSince = undefined
      ended.abort()
      cancelSignal?.throwIfAborted()
      if (isMirrorError(error)) throw error
      const request = { operation, hasCredentials }
      const failure = isTimedOut ? { cause: 'no response in time', silentMs } : this.#protocol.explain(error, request)
      const explained = createBucketError(this.#protocol.name, request, failure)
      const result = explained.code === 'BUCKET_REFUSED' ? 'refused' : 'unavailable'
      this.#observer?.requested(operation, result, { uploadSize, error: explained })
      throw explained
    } finally {
      clearTimeout(timer)
    }
  }

  [Symbol.dispose](): void {
    this.#closed.abort(new MirrorError('SHUTTING_DOWN', 'this mirror is stopping', {}))
  }
}

/** Passes the bytes of `source` to `send` as a stream, which it closes afterward. An error of `source` propagates. */
export function sendBucketUpload<T>(
  source: BucketUploadSource,
  request: BucketRequest,
  send: (body: Readable) => Promise<T>,
): Promise<T> {
  const body = Readable.from(request.watch(source.read()), { objectMode: false })
  // The SDKs miss this error, or report it as one of the network.
  const failure = new Promise<never>((_, reject) => body.on('error', reject))
  return Promise.race([send(body), failure]).finally(() => body.destroy())
}

/** Passes a response's bytes to `receive`, and closes the response afterward. */
export function receiveBucketDownload<T>(
  body: Readable,
  request: BucketRequest,
  receive: (bytes: AsyncIterable<Uint8Array>) => Promise<T>,
): Promise<T> {
  // A body that fails before `receive` reads it throws then; without a listener it would end the process.
  body.on('error', () => undefined)
  return receive(request.watch(body)).finally(() => body.destroy())
}
