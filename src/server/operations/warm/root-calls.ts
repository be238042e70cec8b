import { isJobItemSuccessful } from '../../../admin-api/job-failure.ts'
import type { RootCall } from '../../../admin-api/root-call.ts'
import { getOrCompute } from '../../../base/get-or-compute.ts'
import { formatPlatform } from '../../../terraform/protocol/platform.ts'
import { toPinAddressKey, toPinKey } from '../../cache/pins/pinned-item.ts'
import { identifyRootCall } from '../../cache/pins/pinned-set.ts'
import type { ReadonlyJobItem } from '../jobs/job.ts'
import type { PlatformSelection } from './parsed-warm-request.ts'

/** Of all calls, in characters. Beyond it, the roots of an address count as unknown, which is always safe. */
const MAX_LENGTH = 2_000_000

/** Collects how the roots of one walk call each provider, module and repository. */
export class RootCallTracker {
  readonly #platforms: Pick<RootCall, 'platforms'>
  readonly #callsByAddress = new Map<string, Map<string, RootCall>>()
  readonly #withUnknownRoots = new Set<string>()
  #length = 0

  constructor(platforms: PlatformSelection) {
    this.#platforms = platforms === 'all' ? {} : { platforms: platforms.map(formatPlatform).sort() }
  }

  /** Without `isOfRoot`, the request names the item or a module that needs it, so any root may call the address. */
  add(asked: Omit<RootCall, 'platforms'>, { isOfRoot }: { isOfRoot: boolean }): void {
    const address = toPinKey(asked.address)
    const call = { ...asked, ...this.#platforms }
    const key = identifyRootCall(call)
    const calls = getOrCompute(this.#callsByAddress, address, () => new Map<string, RootCall>())
    if (isOfRoot && !calls.has(key)) this.#length += key.length
    // A copy, because a part of a string would keep a whole file in memory for as long as the pin set has the call.
    if (isOfRoot && this.#length <= MAX_LENGTH) calls.set(key, structuredClone(call))
    else this.#withUnknownRoots.add(address)
  }

  /** Assigns the calls of each address whose roots are all known to its first cached item. */
  byItem(items: readonly ReadonlyJobItem[]): [string, RootCall[]][] {
    const cached = Map.groupBy(items.filter(isJobItemSuccessful), ({ item }) => toPinAddressKey(item))
    return [...this.#callsByAddress].flatMap(([address, calls]): [string, RootCall[]][] => {
      const first = cached.get(address)?.[0]
      return first === undefined || this.#withUnknownRoots.has(address) ? [] : [[first.item, [...calls.values()]]]
    })
  }
}
