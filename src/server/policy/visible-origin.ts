import {
  type AddressPattern,
  intersectAddressPatterns,
  matchesAddressPattern,
} from '../../terraform/protocol/address-pattern.ts'
import { findPolicyExclusionReason, type Policy, type PolicyIncludeExcludePatterns } from './policy.ts'

/** Whether the policies together allow any provider or module of a host. */
export function isOriginVisibleUnderPolicies(policies: readonly Policy[], hostname: string): boolean {
  const enforced = policies.filter(({ enforce }) => enforce)
  const providers = enforced.map((policy) => policy.providers)
  const modules = enforced.map((policy) => policy.modules)
  return (
    passesAny(providers, `${hostname}/*/*` as AddressPattern) ||
    passesAny(modules, `${hostname}/*/*/*` as AddressPattern)
  )
}

/** Narrows `all` to what every selection includes. In what is left, `*` serves as a name that no exclusion mentions. */
function passesAny(
  selections: readonly (PolicyIncludeExcludePatterns<AddressPattern> | undefined)[],
  all: AddressPattern,
): boolean {
  let included = [all]
  for (const selection of selections) {
    const patterns = selection?.include ?? [all]
    included = included.flatMap((a) => patterns.flatMap((b) => intersectAddressPatterns(a, b) ?? []))
  }
  return included.some((sample) =>
    selections.every(
      (each) => findPolicyExclusionReason(each, (pattern) => matchesAddressPattern(pattern, sample)) === undefined,
    ),
  )
}
