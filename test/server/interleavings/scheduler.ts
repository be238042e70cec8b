import { setImmediate } from 'node:timers/promises'

/** Streams take a few turns of the event loop between two calls. */
const QUIET_TURNS = 6

/** A process, whose calls have no effect once it has crashed. */
export interface SimulatedProcess {
  hasCrashed: boolean
}

/** Intercepts every call that leaves a mirror, and can pause one. Callees are in memory, so the order is repeatable. */
export class InterleavingScheduler {
  /** The moments before and after each call since the last `holdAt`, as `before records.put(KEY)`. */
  points: string[] = []
  #hold: { index: number; resumed: Promise<void> } | undefined
  #onPoint: ((name: string) => Promise<void>) | undefined

  /** Pauses the call that reaches this point, counted from now. Returns a function that resumes it. */
  holdAt(index: number): () => void {
    const { promise: resumed, resolve } = Promise.withResolvers<void>()
    this.points = []
    this.#hold = { index, resumed }
    return resolve
  }

  /**
   * Runs `operation`, and pauses it at a point while `meanwhile` runs to its end. Rejects if there is no such point.
   * `point` is the start of the point's name, and `occurrence` counts from 1.
   */
  async interrupt<T>(
    operation: () => Promise<T>,
    { point, occurrence = 1 }: { point: string; occurrence?: number | undefined },
    meanwhile: () => Promise<unknown>,
  ): Promise<T> {
    let seen = 0
    let interruption: Promise<unknown> | undefined
    this.#onPoint = async (name) => {
      if (!name.startsWith(point) || ++seen !== occurrence) return
      interruption = meanwhile()
      await Promise.allSettled([interruption])
    }
    const result = await operation()
    if (interruption === undefined) throw new Error(`the operation never reached "${point}"`)
    await interruption
    return result
  }

  /** Waits until all work has ended, is paused, or is waiting for paused work. */
  async settle(): Promise<void> {
    for (let turns = 0; turns < QUIET_TURNS; turns++) {
      const before = this.points.length
      await setImmediate()
      if (this.points.length > before) turns = 0
    }
  }

  /** `target`, with a point before and after each call of `methods`. */
  watch<T extends object>(caller: SimulatedProcess, label: string, target: T, methods: readonly (keyof T)[]): T {
    return new Proxy(target, {
      get: (_, key) => {
        const member = Reflect.get(target, key)
        if (typeof member !== 'function') return member
        if (!methods.includes(key as keyof T)) return (...args: unknown[]) => member.apply(target, args)
        return async (...args: unknown[]) => {
          const name = `${label}.${String(key)}(${describeKey(args[0])})`
          await this.#pass(caller, `before ${name}`)
          try {
            return await member.apply(target, args)
          } finally {
            await this.#pass(caller, `after ${name}`)
          }
        }
      },
    })
  }

  async #pass(caller: SimulatedProcess, name: string): Promise<void> {
    const index = this.points.push(name) - 1
    if (index === this.#hold?.index) await this.#hold.resumed
    if (this.#onPoint) await this.#onPoint(name)
    if (caller.hasCrashed) throw new Error('this process has crashed')
  }
}

function describeKey(key: unknown): string {
  const text = Array.isArray(key) ? key.join('/') : key
  return typeof text === 'string' ? text.replace(/([0-9a-f]{6})[0-9a-f]{58}/, '$1') : ''
}
