import { LRUCache } from 'lru-cache'

/** The time between two changes of a provider or a module version. */
export interface Epoch {
  /** False after the next change, whatever it is. */
  readonly isCurrent: boolean
}

const MAX_NAMES = 5_000

/**
 * Shows when something that was made from shared data is out of date, such as a rendered document. To make it, take
 * the epoch first, then read the data. To change the data, end the epoch as soon as readers can see the change. Then
 * nothing that was read before a change passes for current after it.
 */
export class Epochs {
  readonly #current = new LRUCache<string, { isCurrent: boolean }>({
    max: MAX_NAMES,
    // No one could end an epoch that is no longer in this map.
    dispose: (epoch) => {
      epoch.isCurrent = false
    },
  })

  of(name: string): Epoch {
    const current = this.#current.get(name)
    if (current !== undefined) return current
    const epoch = { isCurrent: true }
    this.#current.set(name, epoch)
    return epoch
  }

  end(name: string): void {
    this.#current.delete(name)
  }
}
