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
  #isLockFileOnly = false

  constructor(client: TerraformOrTofu, isRoot: boolean) {
    this.#client = client
    this.isRoot = isRoot
  }

  /** Adds the requirements of directories that are always used together. */
  add({ providers, locked, isLockFileOnly = false }: InitRequirements): void {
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
   * need them. With `isClientCertain`, such entries are left out if they are from the other client's registry.
   */
  locked({ isClientCertain = false } = {}): LockFileEntryWithLocation[] {
    const isRequired = (address: ProviderAddress) => this.#required.has(formatProviderAddress(address))
    const isOwn = ({ hostname }: ProviderAddress) =>
      (findClientByDefaultRegistry(hostname) ?? this.#client) === this.#client
    const written = this.#written.flatMap((lock) => {
      if (!isClientCertain || isOwn(lock.address) || isRequired(lock.address)) return lock
      return this.#isLockFileOnly ? { ...lock, optional: true, isExtra: true } : []
    })
    const carried = (this.#client === 'tofu' ? deriveOpenTofuLockEntries(this.#written) : []).filter(
      ({ address }) => isRequired(address) || !isRequired({ ...address, hostname: DEFAULT_REGISTRIES.terraform }),
    )
    return [...written, ...carried.map((lock) => (isRequired(lock.address) ? lock : { ...lock, isUnused: true }))]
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
    const locked = this.locked()
    return [...this.#required].flatMap(([name, { address, constraints, origin }]) => {
      const parsed = Array.from(constraints, (text) => parseVersionConstraintToWarm(text, 'provider'))
      const wanted = [...new Map(parsed.map((each) => [each.text, each])).values()]
      const { constraint } = intersectVersionConstraintsToWarm(wanted)
      const isLocked = locked.some(
        (lock) => formatProviderAddress(lock.address) === name && satisfiesConstraint(lock.version, constraint),
      )
      return isLocked ? [] : [{ address, wanted, origin }]
    })
  }
}
