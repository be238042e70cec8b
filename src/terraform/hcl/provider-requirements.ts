import { formatProviderAddress, type ProviderAddress } from '../protocol/provider-address.ts'
import { isBuiltinProvider } from './provider-source.ts'

/** A provider that a module declares or uses. */
export interface ProviderRequirement {
  readonly source: ProviderAddress
  /** All version constraints of the module, joined in the form that `parseVersionConstraint` accepts. */
  readonly constraint: string | undefined
  /** Where it is named first. */
  readonly file: string
  readonly line: number
}

/** Merges requirements and their version constraints by provider address, regardless of local names. */
export class ProviderRequirementSet {
  readonly #found = new Map<string, { requirement: ProviderRequirement; constraints: Set<string> }>()

  add(source: ProviderAddress, constraint: string | undefined, { file, line }: { file: string; line: number }): void {
    if (isBuiltinProvider(source)) return
    const key = formatProviderAddress(source)
    const found = this.#found.get(key) ?? {
      requirement: { source, constraint: undefined, file, line },
      constraints: new Set<string>(),
    }
    if (constraint !== undefined) found.constraints.add(constraint)
    this.#found.set(key, found)
  }

  /** In the order in which they were named first. */
  list(): ProviderRequirement[] {
    return [...this.#found.values()].map(({ requirement, constraints }) => ({
      ...requirement,
      constraint: constraints.size === 0 ? undefined : [...constraints].join(', '),
    }))
  }
}
