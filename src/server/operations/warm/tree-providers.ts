import type { InitRequirements, RequirementLocation } from '../../../terraform/hcl/requirement-scan.ts'
import type { TerraformOrTofu } from '../../../terraform/protocol/client-configuration.ts'
import { DEFAULT_REGISTRIES, findClientByDefaultRegistry } from '../../../terraform/protocol/default-registry.ts'
import { formatProviderAddress, type ProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import { satisfiesConstraint } from '../../../terraform/protocol/versions/version-constraint.ts'
import { pickWarmItemLocationToReport } from './coverage.ts'
import { deriveOpenTofuLockEntries } from './opentofu-locks.ts'
import type { LockFileEntryWithLocation } from './parsed-warm-request.ts'
import {
  intersectVersionConstraintsToWarm,
  parseVersionConstraintToWarm,
  type VersionConstraintToWarm,
} from './requested-version.ts'

/** The constraints of all modules of a tree for one provider. */
export interface WarmProviderConstraints {
  readonly address: ProviderAddress
  /** Empty if any version will do. */
  readonly wanted: readonly VersionConstraintToWarm[]
  readonly origin: RequirementLocation
}

/** The providers that the modules of one call tree require. */
export class CallTreeProviders {
  /** False for a single module: different configurations may call it, each with its own provider versions. */
  readonly isRoot: boolean
  readonly #client: TerraformOrTofu
  readonly #written: LockFileEntryWithLocation[] = []
  readonly #required = new Map<
    string,
    { address: ProviderAddress; constraints: Set<string>; origin: RequirementLocation }
  >()
  readonly #follows: boolean
  #isLockFileOnly = false
  #hasUnreadModules = false

  /** `follows`: whether the requirements of remote modules will be added too. */
  constructor(client: TerraformOrTofu, { isRoot, follows }: { isRoot: boolean; follows: boolean }) {
    this.#client = client
    this.isRoot = isRoot
    this.#follows = follows
  }

  /** Adds the requirements of directories that are always used together. */
  add({ providers, locked, calls, isLockFileOnly = false }: InitRequirements): void {
    this.#hasUnreadModules ||= !this.#follows && calls.length > 0
    this.#isLockFileOnly ||= isLockFileOnly
    this.#written.push(...locked)
    for (const [name, group] of Map.groupBy(providers, ({ source }) => formatProviderAddress(source))) {
      const together = [...new Set(group.flatMap(({ constraint }) => constraint ?? []))].join(', ')
      for (const each of group) {
        const known = this.#required.get(name)
        const constraints = known?.constraints ?? new Set()
        if (together !== '') constraints.add(together)
        this.#required.set(name, {
          address: each.source,
          constraints,
          origin: pickWarmItemLocationToReport(known?.origin, each),
        })
      }
    }
  }

  /**
   * The lock file entries that the client may install. Entries that no module requires count too, because the state may
   * need them. With `isClientCertain`, such entries are left out if they are from the other client's registry, unless a
   * module that was not read may require them.
   */
  locked({ isClientCertain = false } = {}): LockFileEntryWithLocation[] {
    const written = this.#written.flatMap((lock) => {
      if (!isClientCertain || !this.#isForOtherClient(lock)) return lock
      if (this.#isLockFileOnly) return { ...lock, optional: true, isExtra: true }
      return this.#hasUnreadModules ? { ...lock, isExtra: true } : []
    })
    const carried = (this.#client === 'tofu' ? deriveOpenTofuLockEntries(this.#written) : []).flatMap((lock) => {
      if (this.#isRequired(lock.address)) return lock
      const isRequiredAsWritten = this.#isRequired({ ...lock.address, hostname: DEFAULT_REGISTRIES.terraform })
      return isRequiredAsWritten && !this.#hasUnreadModules ? [] : { ...lock, isUnused: true }
    })
    return [...written, ...carried]
  }

  /**
   * The entries of the other client's lock file that only a module which was not read can require. This client ignores
   * them, and chooses a version from its own registry by constraints that are not known.
   */
  listIgnoredLocks(): LockFileEntryWithLocation[] {
    const isOwnFile = this.#written.some(({ address }) => address.hostname === DEFAULT_REGISTRIES[this.#client])
    if (isOwnFile || !this.#hasUnreadModules) return []
    const locked = new Set(this.locked().map(({ address }) => formatProviderAddress(address)))
    return this.#written.filter((lock) => {
      const own = { ...lock.address, hostname: DEFAULT_REGISTRIES[this.#client] }
      return this.#isForOtherClient(lock) && !this.#isRequired(own) && !locked.has(formatProviderAddress(own))
    })
  }

  /** The entries of the lock file for required providers, and whether each satisfies the constraints. */
  checkLocks(): { lock: LockFileEntryWithLocation; wanted: VersionConstraintToWarm; isSatisfied: boolean }[] {
    return this.locked().flatMap((lock) => {
      const required = this.#required.get(formatProviderAddress(lock.address))
      if (required === undefined) return []
      const wanted = intersectVersionConstraintsToWarm(
        Array.from(required.constraints, (text) => parseVersionConstraintToWarm(text, 'provider')),
      )
      return {
        lock,
        wanted,
        isSatisfied: required.constraints.size === 0 || satisfiesConstraint(lock.version, wanted.constraint),
      }
    })
  }

  /**
   * The providers whose version must be chosen. As in clients, a locked version is used if it meets all constraints.
   */
  unlocked(): WarmProviderConstraints[] {
    const locked = Map.groupBy(this.locked(), ({ address }) => formatProviderAddress(address))
    return [...this.#required].flatMap(([name, { address, constraints, origin }]) => {
      const parsed = Array.from(constraints, (text) => parseVersionConstraintToWarm(text, 'provider'))
      const wanted = [...new Map(parsed.map((each) => [each.text, each])).values()]
      const { constraint } = intersectVersionConstraintsToWarm(wanted)
      const isLocked = locked.get(name)?.some((lock) => satisfiesConstraint(lock.version, constraint))
      return isLocked ? [] : [{ address, wanted, origin }]
    })
  }

  #isRequired(address: ProviderAddress): boolean {
    return this.#required.has(formatProviderAddress(address))
  }

  /** True if the entry is from the other client's registry, and no module that was read names that registry for it. */
  #isForOtherClient({ address }: LockFileEntryWithLocation): boolean {
    const owner = findClientByDefaultRegistry(address.hostname) ?? this.#client
    return owner !== this.#client && !this.#isRequired(address)
  }
}
