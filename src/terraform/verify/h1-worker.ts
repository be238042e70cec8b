import { ConcurrencyLimit } from '../../base/concurrency/concurrency-limit.ts'
import { StoppableThread } from '../../base/concurrency/stoppable-thread.ts'
import { toOwnCodeMissingError } from '../../base/runtime/own-code-files.ts'
import type { H1HashResult } from './package-h1.ts'

/** For tests and special cases; the defaults fit a server. */
export interface PackageHasherOptions {
  /** After this time, the worker is stopped and the job returns no hashes. Default 5 minutes. */
  readonly jobTimeoutMs?: number
  /** How long an idle worker keeps running. Default 30 seconds. */
  readonly idleMs?: number
  /** The thread to start, which responds to each path with an `H1HashResult`. Default `package-h1-worker`. */
  readonly worker?: URL
}

const MAX_HEAP_MB = 128
const CLOSED = 'the hasher is closed'

/**
 * Computes `h1:` hashes in one worker thread, one zip at a time. Inflating shares the thread pool with all file reads,
 * so concurrent jobs would slow down serving archives. The worker starts with the first job, ends when idle, and never
 * keeps the process alive. If it crashes or hangs, its current job returns no hashes, and the next job starts a new
 * worker.
 */
export class PackageHasher implements AsyncDisposable {
  readonly #jobTimeoutMs: number
  readonly #idleMs: number
  readonly #entry: URL
  #worker: StoppableThread | undefined
  #job: PromiseWithResolvers<H1HashResult> | undefined
  #idleTimer: NodeJS.Timeout | undefined
  readonly #queue = new ConcurrencyLimit(1)
  #closed = false

  constructor(options: PackageHasherOptions = {}) {
    this.#jobTimeoutMs = options.jobTimeoutMs ?? 300_000
    this.#idleMs = options.idleMs ?? 30_000
    this.#entry = options.worker ?? workerEntry()
  }

  /**
   * Hashes the zip at `path` after all earlier jobs. See `hashPackageZip`.
   * @throws MirrorError `PROGRAM_MISSING`
   */
  hash(path: string): Promise<H1HashResult> {
    return this.#queue.run(() => this.#run(path))
  }

  /** Stops the worker. Running and queued jobs end without hashes. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true
    await this.#end(CLOSED)
  }

  async #run(path: string): Promise<H1HashResult> {
    if (this.#closed) return { hashes: [], reason: CLOSED }
    clearTimeout(this.#idleTimer)
    this.#job = Promise.withResolvers<H1HashResult>()
    const late = `no h1: took longer than ${this.#jobTimeoutMs} ms`
    const timer = setTimeout(() => void this.#end(late), this.#jobTimeoutMs).unref()
    this.#worker ??= this.#start()
    this.#worker.postMessage(path)
    const outcome = await this.#job.promise.finally(() => clearTimeout(timer))
    this.#idleTimer = setTimeout(() => void this.#end('idle'), this.#idleMs).unref()
    return outcome
  }

  #start(): StoppableThread {
    const worker = new StoppableThread(this.#entry, { maxHeapMb: MAX_HEAP_MB })
    const isCurrent = () => this.#worker === worker
    worker.on('message', (outcome: H1HashResult) => isCurrent() && this.#job?.resolve(outcome))
    worker.on('error', (error) => {
      if (!isCurrent()) return
      // A result without hashes would be recorded permanently.
      const missing = toOwnCodeMissingError(error)
      if (missing !== undefined) this.#job?.reject(missing)
      void this.#end(`no h1: the worker crashed: ${error.message}`)
    })
    worker.on('exit', (code) => isCurrent() && void this.#end(`no h1: the worker ended with code ${code}`))
    worker.unref()
    return worker
  }

  async #end(reason: string): Promise<void> {
    const worker = this.#worker
    this.#worker = undefined
    clearTimeout(this.#idleTimer)
    this.#job?.resolve({ hashes: [], reason })
    await worker?.stop()
  }
}

/** The sources run as `.ts` by type stripping, the build as `.js`. */
function workerEntry(): URL {
  return new URL(import.meta.url.endsWith('.ts') ? './package-h1-worker.ts' : './package-h1-worker.js', import.meta.url)
}
