import { MirrorError } from '../errors.ts'

/** The size of a `ResourceBudget`, and how much work may wait for it. */
export interface ResourceBudgetOptions {
  /** What is limited, as a plural noun for messages: `git processes`. */
  readonly name: string
  /** In the unit of the amounts, such as bytes or processes. */
  readonly total: number
  readonly maxWaitMs: number
  /** Callers beyond this number fail without waiting. Default: 1,000. */
  readonly maxWaiting?: number
}

/** A part of a `ResourceBudget`. Disposing of it releases the amount, and is idempotent. */
export interface BudgetShare extends Disposable {
  /**
   * Changes the amount, for work whose size is not known in advance. Never waits, because holders that wait for each
   * other would deadlock.
   * @throws MirrorError `OVERLOADED` if the increase is not available. The share then keeps its amount.
   */
  resize(amount: number): void
}

interface Waiter {
  readonly amount: number
  readonly admit: () => void
}

/**
 * A weighted semaphore for a resource that concurrent work shares. Waiting callers are admitted in order, but a small
 * amount that fits overtakes a large one that does not. An amount above the total is capped, so that work runs alone.
 */
export class ResourceBudget {
  readonly #options: Required<ResourceBudgetOptions>
  readonly #waiting = new Set<Waiter>()
  #free: number

  constructor(options: ResourceBudgetOptions) {
    this.#options = { maxWaiting: 1_000, ...options }
    this.#free = options.total
  }

  /**
   * @throws MirrorError `OVERLOADED` after `maxWaitMs`, or immediately if too many callers are waiting
   * @throws the abort reason of `signal`
   */
  async acquire(amount = 1, signal?: AbortSignal): Promise<BudgetShare> {
    signal?.throwIfAborted()
    const { total, maxWaitMs, maxWaiting } = this.#options
    const requested = Math.min(amount, total)
    if (requested <= this.#free) return this.#take(requested)
    if (this.#waiting.size >= maxWaiting) throw createOverloadedError(this.#options.name)
    const { promise, resolve, reject } = Promise.withResolvers<BudgetShare>()
    const waiter = { amount: requested, admit: () => resolve(this.#take(requested)) }
    const giveUp = (): void => {
      this.#waiting.delete(waiter)
      reject(signal?.aborted ? signal.reason : createOverloadedError(this.#options.name))
    }
    const timer = setTimeout(giveUp, maxWaitMs)
    signal?.addEventListener('abort', giveUp)
    this.#waiting.add(waiter)
    try {
      return await promise
    } finally {
      clearTimeout(timer)
      signal?.removeEventListener('abort', giveUp)
    }
  }

  #take(amount: number): BudgetShare {
    let held = amount
    this.#free -= amount
    const resize = (next: number): void => {
      const increase = Math.min(next, this.#options.total) - held
      if (increase > this.#free) throw createOverloadedError(this.#options.name)
      held += increase
      this.#free -= increase
      if (increase < 0) this.#admitWaiting()
    }
    return { resize, [Symbol.dispose]: () => resize(0) }
  }

  #admitWaiting(): void {
    for (const waiter of this.#waiting) {
      if (waiter.amount > this.#free) continue
      this.#waiting.delete(waiter)
      waiter.admit()
    }
  }
}

/** The error for work that exceeds a limit. `name` is a plural noun, such as `git processes`. */
export function createOverloadedError(name: string): MirrorError<'OVERLOADED'> {
  return new MirrorError('OVERLOADED', `this mirror is at its limit for ${name}; try again shortly`, { limit: name })
}
