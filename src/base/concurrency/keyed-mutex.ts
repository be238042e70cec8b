/** One lock for each key, granted in the order of the calls. It is not reentrant. */
export class KeyedMutex {
  readonly #tails = new Map<string, Promise<void>>()

  /** Waits for the lock, and keeps it until the result is disposed of. */
  async lock(key: string): Promise<Disposable> {
    const before = this.#tails.get(key)
    const { promise: tail, resolve } = Promise.withResolvers<void>()
    this.#tails.set(key, tail)
    await before
    return {
      [Symbol.dispose]: () => {
        if (this.#tails.get(key) === tail) this.#tails.delete(key)
        resolve()
      },
    }
  }

  /** Runs `action` after all earlier ones with this key, even if they failed. */
  async run<T>(key: string, action: () => Promise<T>): Promise<T> {
    using _lock = await this.lock(key)
    return await action()
  }
}
