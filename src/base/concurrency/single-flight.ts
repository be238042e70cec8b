interface WorkCounter {
  count(change: 1 | -1): void
}

/** Running work that several callers may wait for. `Progress` is the state that they can observe while it runs. */
export interface SingleFlightHandle<T, Progress = undefined> {
  /** Settles when the work does. */
  readonly done: Promise<T>
  /** True for every caller except the one that started the work. */
  readonly joined: boolean
  /** For how long the work has been running, in ms. */
  readonly ageMs: number
  /** The same object for all callers. */
  progress(): Progress
}

export interface SingleFlightOptions<Progress> {
  /** Creates the progress object of one run. By default there is none. */
  readonly createProgress?: () => Progress
  /** Counts the work that clients wait for, which is the work of callers without a `cancelSignal`. */
  readonly clientWork?: WorkCounter | undefined
}

/**
 * Deduplicates concurrent work by key. Callers that arrive while the work runs share its result or error. The next
 * caller after that starts it again.
 */
export class SingleFlight<T, Progress = undefined> {
  readonly #running = new Map<string, RunningWork<T, Progress>>()
  /** The key of each run, including abandoned work that has not ended yet. */
  readonly #all = new Map<Promise<T>, string>()
  readonly #options: SingleFlightOptions<Progress>

  constructor(
    ...[options]: undefined extends Progress
      ? [options?: SingleFlightOptions<Progress>]
      : [options: Required<SingleFlightOptions<Progress>>]
  ) {
    this.#options = options ?? {}
  }

  /**
   * Joins the running work for `key`, or starts it. When the `cancelSignal` of every caller has fired, the work is
   * aborted with the same reason, and the next caller starts new work. A caller without a `cancelSignal` keeps the work
   * running to completion.
   */
  run(
    key: string,
    work: (progress: Progress, signal: AbortSignal) => Promise<T>,
    cancelSignal?: AbortSignal,
  ): SingleFlightHandle<T, Progress> {
    const running = this.#running.get(key)
    const flight = running ?? this.#begin(key, work)
    flight.join(cancelSignal)
    return { done: flight.done, joined: running !== undefined, ageMs: flight.ageMs, progress: () => flight.progress }
  }

  /** True if work for `key` is running, and a caller without a `cancelSignal` has started or joined it. */
  hasClient(key: string): boolean {
    return this.#running.get(key)?.mustFinish === true
  }

  /** Waits until nothing is running, or nothing whose key `matches`. */
  async idle(matches: (key: string) => boolean = () => true): Promise<void> {
    const listRunning = () => [...this.#all].filter(([, key]) => matches(key)).map(([done]) => done)
    for (let running = listRunning(); running.length > 0; running = listRunning()) await Promise.allSettled(running)
  }

  #begin(key: string, work: (progress: Progress, signal: AbortSignal) => Promise<T>): RunningWork<T, Progress> {
    const progress = this.#options.createProgress?.() as Progress
    const abandoned = new AbortController()
    const done = Promise.resolve(progress)
      .then((state) => work(state, abandoned.signal))
      .finally(() => {
        end()
        running.end()
        this.#all.delete(done)
      })
    // Callers handle a failure; if no one waits any more, it must not become an unhandled rejection.
    done.catch(() => undefined)
    const running = new RunningWork(done, progress, { abandoned, clientWork: this.#options.clientWork })
    const end = (): void => {
      if (this.#running.get(key) === running) this.#running.delete(key)
    }
    abandoned.signal.addEventListener('abort', end)
    this.#running.set(key, running)
    this.#all.set(done, key)
    return running
  }
}

/** One run of the work, and the callers that still wait for it. */
class RunningWork<T, Progress> {
  readonly done: Promise<T>
  readonly progress: Progress
  readonly #startedAt = performance.now()
  readonly #abandoned: AbortController
  readonly #clientWork: WorkCounter | undefined
  /** At least one caller cannot cancel, so the work runs to completion. */
  #mustFinish = false
  readonly #cancelListeners = new Map<AbortSignal, () => void>()

  constructor(
    done: Promise<T>,
    progress: Progress,
    { abandoned, clientWork }: { abandoned: AbortController; clientWork: WorkCounter | undefined },
  ) {
    this.done = done
    this.progress = progress
    this.#abandoned = abandoned
    this.#clientWork = clientWork
  }

  get ageMs(): number {
    return performance.now() - this.#startedAt
  }

  get mustFinish(): boolean {
    return this.#mustFinish
  }

  join(cancelSignal: AbortSignal | undefined): void {
    if (cancelSignal === undefined) this.#keepRunning()
    else if (cancelSignal.aborted) this.#removeCaller(cancelSignal)
    else if (!this.#cancelListeners.has(cancelSignal)) {
      const onCancel = (): void => this.#removeCaller(cancelSignal)
      this.#cancelListeners.set(cancelSignal, onCancel)
      cancelSignal.addEventListener('abort', onCancel, { once: true })
    }
  }

  end(): void {
    for (const [signal, onCancel] of this.#cancelListeners) signal.removeEventListener('abort', onCancel)
    this.#cancelListeners.clear()
    if (this.#mustFinish) this.#clientWork?.count(-1)
  }

  #keepRunning(): void {
    if (this.#mustFinish) return
    this.#mustFinish = true
    this.#clientWork?.count(1)
  }

  #removeCaller(signal: AbortSignal): void {
    this.#cancelListeners.delete(signal)
    if (!this.#mustFinish && this.#cancelListeners.size === 0) this.#abandoned.abort(signal.reason)
  }
}
