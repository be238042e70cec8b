import { MessageChannel, type MessagePort, receiveMessageOnPort, Worker, workerData } from 'node:worker_threads'

/** How long a thread gets to reach its event loop. Only one that is stuck needs more than milliseconds. */
const GRACE_MS = 5_000

/** What a thread gets as its `workerData`. */
interface StopChannel {
  /** Any message tells the thread to exit. */
  readonly requests: MessagePort
  /** The thread sets this to 1 when it exits. An exiting process can wait for shared memory, but not for events. */
  readonly exited: Int32Array
}

interface ThreadOptions {
  readonly maxHeapMb: number
  /** For new objects, in addition to `maxHeapMb`. V8's default is far more than a short job needs. */
  readonly maxYoungMb?: number
  readonly graceMs?: number
}

/**
 * A worker thread that exits by itself, between two ticks of its event loop. Its script must call
 * `exitThreadOnStopRequest`.
 * `terminate()` interrupts a thread at any instruction, and so does the end of the process. If the thread has created a
 * native object and not yet initialized it, such as a zlib stream, Node.js aborts the whole process. So in both cases,
 * the thread first gets a stop request.
 */
export class StoppableThread extends Worker {
  static readonly #running = new Set<StoppableThread>()
  readonly #stopChannel: StopChannel
  readonly #graceMs: number

  constructor(entry: URL, { maxHeapMb, maxYoungMb, graceMs = GRACE_MS }: ThreadOptions) {
    const { port1, port2 } = new MessageChannel()
    const exited = new Int32Array(new SharedArrayBuffer(4))
    super(entry, {
      workerData: { requests: port2, exited } satisfies StopChannel,
      transferList: [port2],
      resourceLimits: { maxOldGenerationSizeMb: maxHeapMb, maxYoungGenerationSizeMb: maxYoungMb },
    })
    this.#stopChannel = { requests: port1, exited }
    this.#graceMs = graceMs
    const running = StoppableThread.#running
    if (running.size === 0) process.on('exit', StoppableThread.#stopAll)
    running.add(this)
    this.once('exit', () => {
      running.delete(this)
      if (running.size === 0) process.off('exit', StoppableThread.#stopAll)
    })
  }

  /** Resolves when the thread is gone. A thread that does not react within the grace period is terminated. */
  async stop(): Promise<void> {
    if (!StoppableThread.#running.has(this)) return
    this.ref()
    this.#stopChannel.requests.postMessage('stop')
    const timer = setTimeout(() => void this.terminate(), this.#graceMs)
    await new Promise((resolve) => this.once('exit', resolve))
    clearTimeout(timer)
  }

  /** Blocks until all threads have exited, for one grace period at most. */
  static #stopAll(): void {
    const requestedAt = performance.now()
    for (const worker of StoppableThread.#running) worker.#stopChannel.requests.postMessage('stop')
    for (const worker of StoppableThread.#running) {
      Atomics.wait(worker.#stopChannel.exited, 0, 0, requestedAt + worker.#graceMs - performance.now())
    }
  }
}

/** The thread's side of `StoppableThread`. Call it before any work. It does not keep the thread alive. */
export function exitThreadOnStopRequest(): void {
  const { requests, exited } = workerData as StopChannel
  process.once('exit', () => {
    Atomics.store(exited, 0, 1)
    Atomics.notify(exited, 0)
  })
  // A thread that was stopped while loading must not begin its job, or a file that is still being opened would leak. In
  // a worker, `process.exit` ends only the thread.
  if (receiveMessageOnPort(requests) !== undefined) process.exit()
  requests.once('message', () => process.exit())
  requests.unref()
}
