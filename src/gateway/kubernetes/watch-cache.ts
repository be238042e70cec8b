import { isKubeErrorWithStatus } from './api-client.ts'
import type { KubeObject } from './objects.ts'
import { KubeReflector, type KubeReflectorParts, type KubeWatchTarget } from './reflector.ts'

/** After this many failures, the rest of the cluster no longer waits for one object. */
const FAILURES_UNTIL_UNREADABLE = 4
/** A starting API server denies requests until it has read the Roles, so a few denials prove nothing. */
const DENIALS_UNTIL_REVOKED = 8

export type MissingKubeObjectReason = 'missing' | 'forbidden' | 'unreadable'

/** Reads from the copies in memory. */
export interface KubeWatchCacheReader {
  /** Objects that the gateway cannot work without. */
  list<T extends KubeObject>(target: KubeWatchTarget): T[]
  /** An object that the gateway may have no right to read. */
  find<T extends KubeObject>(target: Required<KubeWatchTarget>): T | MissingKubeObjectReason
}

/** Watches exactly the objects that the last reconciliation read. The caller must dispose of it. */
export class KubeWatchCache implements Disposable {
  readonly #parts: KubeReflectorParts
  readonly #reflectors = new Map<string, KubeReflector>()

  constructor(parts: KubeReflectorParts) {
    this.#parts = parts
  }

  /**
   * Runs `compute`, starts watches for objects that it reads for the first time, and stops unused watches. In the
   * result, `isStale` is true if a list may be out of date.
   * @returns undefined if data is still missing, in which case `onChange` is called later
   */
  async read<T>(
    compute: (reader: KubeWatchCacheReader) => Promise<T>,
  ): Promise<{ result: T; isStale: boolean } | undefined> {
    const unused = new Set(this.#reflectors.keys())
    let isComplete = true
    let isStale = false
    const use = (target: KubeWatchTarget): KubeReflector => {
      const key = `${target.path} ${target.name ?? ''}`
      const reflector = this.#reflectors.get(key) ?? new KubeReflector(target, this.#parts)
      this.#reflectors.set(key, reflector)
      unused.delete(key)
      return reflector
    }
    const result = await compute({
      list<O>(target: KubeWatchTarget) {
        const { objects, failure } = use(target)
        isComplete &&= objects !== undefined
        isStale ||= failure !== undefined
        return [...(objects?.values() ?? [])] as O[]
      },
      find<O>(target: KubeWatchTarget) {
        const found = findOnlyObject(use(target))
        isComplete &&= found !== undefined
        return (found ?? 'unreadable') as O | MissingKubeObjectReason
      },
    })
    if (!isComplete) return undefined
    this.#stop(unused)
    return { result, isStale }
  }

  [Symbol.dispose](): void {
    this.#stop(this.#reflectors.keys())
  }

  #stop(keys: Iterable<string>): void {
    for (const key of keys) {
      this.#reflectors.get(key)?.[Symbol.dispose]()
      this.#reflectors.delete(key)
    }
  }
}

/** Undefined while it is too early to tell. */
function findOnlyObject({ objects, failure }: KubeReflector): KubeObject | MissingKubeObjectReason | undefined {
  const count = failure?.count ?? 0
  if (isKubeErrorWithStatus(failure?.error, 403) && (objects === undefined || count >= DENIALS_UNTIL_REVOKED))
    return 'forbidden'
  if (objects !== undefined) return objects.values().next().value ?? 'missing'
  return count >= FAILURES_UNTIL_UNREADABLE ? 'unreadable' : undefined
}
