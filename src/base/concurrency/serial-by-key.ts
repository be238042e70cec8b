/** Runs actions with the same key one after another, in the order of the calls. Different keys run in parallel. */
export class SerialByKey {
  readonly #tails = new Map<string, Promise<unknown>>()

  /** Runs `action` after all earlier ones with this key, even if they failed. */
  run<T>(key: string, action: () => Promise<T>): Promise<T> {
    const before = this.#tails.get(key) ?? Promise.resolve()
    const result = before.then(action, action)
    const tail: Promise<unknown> = result
      .catch(() => undefined)
      .then(() => {
        if (this.#tails.get(key) === tail) this.#tails.delete(key)
      })
    this.#tails.set(key, tail)
    return result
  }
}
