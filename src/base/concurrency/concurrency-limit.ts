/** After this many actions in a row have overtaken the oldest one, it goes next. */
const MAX_OVERTAKES = 3

interface WaitingAction {
  readonly start: () => void
  readonly isBackground: (() => boolean) | undefined
}

/** Limits how many actions run in parallel. The others wait in the order of the calls, except for background work. */
export class ConcurrencyLimit {
  #free: number
  readonly #waiting: WaitingAction[] = []
  #overtakes = 0

  constructor(max: number) {
    this.#free = max
  }

  /** While `isBackground` returns true, later actions may go first, but not forever. */
  async run<T>(action: () => Promise<T>, isBackground?: () => boolean): Promise<T> {
    if (this.#free > 0) this.#free -= 1
    else await new Promise<void>((start) => this.#waiting.push({ start, isBackground }))
    try {
      return await action()
    } finally {
      const next = this.#takeNext()
      if (next === undefined) this.#free += 1
      else next.start()
    }
  }

  #takeNext(): WaitingAction | undefined {
    const foreground = this.#waiting.findIndex(({ isBackground }) => !isBackground?.())
    const overtakes = foreground > 0 && this.#overtakes < MAX_OVERTAKES
    this.#overtakes = overtakes ? this.#overtakes + 1 : 0
    return overtakes ? this.#waiting.splice(foreground, 1)[0] : this.#waiting.shift()
  }
}
