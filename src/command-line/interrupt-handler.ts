/** A repeated signal within this time comes from the same keystroke, because npm forwards it too. */
const DUPLICATE_SIGNAL_MS = 500

/** Handles Ctrl-C and SIGTERM while a job is watched. Disposal removes the handlers. */
export class InterruptHandler implements Disposable {
  readonly #onFirst: () => void
  readonly #ended = new AbortController()
  #firstAt: number | undefined

  /** The first interrupt calls `onFirst`, and the second aborts `signal`. Without `onFirst`, the first aborts it. */
  constructor(onFirst?: () => void) {
    this.#onFirst = onFirst ?? (() => this.#ended.abort())
    process.on('SIGINT', this.#onSignal)
    process.on('SIGTERM', this.#onSignal)
  }

  /** Aborted when the command should exit immediately. */
  get signal(): AbortSignal {
    return this.#ended.signal
  }

  get wasInterrupted(): boolean {
    return this.#firstAt !== undefined
  }

  [Symbol.dispose](): void {
    process.off('SIGINT', this.#onSignal)
    process.off('SIGTERM', this.#onSignal)
  }

  readonly #onSignal = (): void => {
    const now = performance.now()
    if (this.#firstAt === undefined) {
      this.#firstAt = now
      this.#onFirst()
    } else if (now - this.#firstAt >= DUPLICATE_SIGNAL_MS) {
      this.#ended.abort()
    }
  }
}
