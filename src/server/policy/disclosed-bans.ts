import { formatBanNotice } from '../../terraform/protocol/ban-reason.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import { formatVersionConstraint } from '../../terraform/protocol/versions/version-constraint.ts'
import { isAboutAddress, isViolationEnforced, type PolicyViolation, type VersionPolicyRule } from './policy.ts'

/** Decides which reasons of bans a caller may read. */

const MAX_NAMED_VERSIONS = 3

export type DisclosedBan = PolicyViolation & { readonly banReason: string }

/** The first ban, if the caller would see the item without the bans that have a reason. */
export function findDisclosedBan(violations: readonly PolicyViolation[]): DisclosedBan | undefined {
  const enforced = violations.filter(isViolationEnforced)
  return enforced.every(hasReason) ? enforced[0] : undefined
}

/**
 * Like `findDisclosedBan`, but other rules about versions do not matter. Use it only where the response is the same for
 * a version that does not exist, or where the caller knows that the address does.
 */
export function findDisclosedBanOfRequest(violations: readonly PolicyViolation[]): DisclosedBan | undefined {
  const enforced = violations.filter(isViolationEnforced)
  const isAddressSecret = enforced.some((each) => isAboutAddress(each) && !hasReason(each))
  return isAddressSecret ? undefined : enforced.find(hasReason)
}

/** One line for each reason that keeps a version out of a list, or that one of `rules` has. The versions ascend. */
export function listBanNotices(
  address: string,
  violations: ReadonlyMap<Version, readonly PolicyViolation[]>,
  rules: readonly VersionPolicyRule[],
): string[] {
  const banned = [...violations].flatMap(([version, each]) => {
    const ban = findDisclosedBan(each)
    return ban === undefined ? [] : { version, reason: ban.banReason }
  })
  const byReason = Map.groupBy(banned, ({ reason }) => reason)
  const ofRules = rules
    .filter(({ reason = '' }) => !byReason.has(reason))
    .map(
      ({ constraint, reason }) =>
        `${address} must satisfy "${formatVersionConstraint(constraint)}" at this mirror: ${reason}`,
    )
  const ofVersions = [...byReason].map(([reason, group]) => {
    const newest = group
      .slice(-MAX_NAMED_VERSIONS)
      .map(({ version }) => version)
      .reverse()
    const more = group.length - newest.length
    return formatBanNotice(`${address} ${newest.join(', ')}${more > 0 ? ` (and ${more} older)` : ''}`, reason)
  })
  return [...ofVersions, ...new Set(ofRules)]
}

function hasReason(violation: PolicyViolation): violation is DisclosedBan {
  return violation.banReason !== undefined
}
