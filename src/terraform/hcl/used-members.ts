import type { HclEvaluationScope } from './evaluation.ts'
import { assertHclInputIsNeeded } from './unread-members.ts'
import { type HclValue, isHclObject, lazyHclValue } from './value.ts'

/** Stands for a value that was not sent to the mirror. */
const WITHHELD = 'withheld'

/** The scope in which to evaluate the result of `UsedMemberTracker.format`. */
export function createRedactedValueScope(onWithheld: () => never): HclEvaluationScope {
  return { names: new Map([[WITHHELD, onWithheld]]) }
}

/** Learns which members of a variable's objects are read, because the others may be secrets. */
export class UsedMemberTracker {
  readonly #used = new WeakSet<() => HclValue>()

  /** Returns an equal value whose members count as used once they are read. */
  track(value: HclValue): HclValue {
    if (Array.isArray(value)) return value.map((item) => this.track(item))
    if (!isHclObject(value)) return value
    return new Map(
      Array.from(value, ([key, member]) => {
        const tracked: () => HclValue = lazyHclValue(() => {
          const result = this.track(member())
          // An object reveals only the names of its members.
          if (!isHclObject(result)) assertHclInputIsNeeded()
          this.#used.add(tracked)
          return result
        })
        return [key, tracked]
      }),
    )
  }

  /** Writes a result of `track` as HCL, with only the names of its unused members. Undefined is withheld as a whole. */
  format(value: HclValue | undefined): string {
    if (value === undefined) return WITHHELD
    if (Array.isArray(value)) return `[${value.map((item) => this.format(item)).join(', ')}]`
    if (!isHclObject(value)) return JSON.stringify(value).replace(/[$%](?=\{)/g, '$&$&')
    const members = Array.from(
      value,
      ([key, member]) => `${this.format(key)} = ${this.#used.has(member) ? this.format(member()) : WITHHELD}`,
    )
    return `{ ${members.join(', ')} }`
  }
}
