import { MirrorError } from '../../../base/errors.ts'
import { formatBanNotice, hasBanNotice } from '../../../terraform/protocol/ban-reason.ts'
import { formatItemAddress, formatItemName, type ItemSelector } from '../../../terraform/protocol/item-address.ts'
import type { DisclosedBan } from '../../policy/disclosed-bans.ts'
import { formatPolicyViolation, type PolicyViolation } from '../../policy/policy.ts'
import { type AllowedUpstreamSources, notCachedError } from '../upstreams.ts'

/** The errors and notices for items that are hidden or missing. */

const TOO_NEW = 'is too new for the policy of this mirror'
const NOT_FOUND_CODES = { provider: 'PROVIDER_NOT_FOUND', module: 'MODULE_NOT_FOUND' } as const

/** The cause of the error for a hidden item. Only operators see it, because it may name patterns and keys. */
export class HiddenByPolicy extends Error {
  readonly rule: PolicyViolation['rule']

  constructor(violation: PolicyViolation) {
    super(`hidden by ${formatPolicyViolation(violation)}`)
    this.rule = violation.rule
  }
}

/** The full address, with the version if there is one. */
export function formatAddressAndVersion(item: ItemSelector): string {
  return item.version === undefined ? formatItemAddress(item) : `${formatItemAddress(item)} ${item.version}`
}

/** Hidden and nonexistent items get the same error. Only the log shows the cause. */
export function hiddenOrMissingError(
  item: ItemSelector,
  cause: Error,
  { sources }: { sources: AllowedUpstreamSources },
): MirrorError {
  if (sources.isSealed(item.address.hostname)) return Object.assign(notCachedError(formatItemName(item)), { cause })
  const message = `${formatAddressAndVersion(item)} is not available at this mirror: it does not exist, or is not allowed for you; check its name, or give the operator this message`
  return addressOrVersionNotFoundError(item, message, cause)
}

/** Gives the reason of a ban. The code is the same as without a reason. `name` is what the ban covers. */
export function disclosedBanError(
  item: ItemSelector,
  ban: DisclosedBan,
  parts: { sources: AllowedUpstreamSources },
  name = formatAddressAndVersion(item),
): MirrorError {
  const { code, fields, cause } = hiddenOrMissingError(item, new HiddenByPolicy(ban), parts)
  return new MirrorError(code, formatBanNotice(name, ban.banReason), fields, cause)
}

/** True for an error of this mirror that gives the reason of a ban. */
export function isDisclosedBanError(error: unknown): error is MirrorError & { cause: HiddenByPolicy } {
  return error instanceof MirrorError && error.cause instanceof HiddenByPolicy && hasBanNotice(error.message)
}

/** The error with the code that fits an item. */
export function addressOrVersionNotFoundError(item: ItemSelector, message: string, cause?: Error): MirrorError {
  const address = formatItemAddress(item)
  const { kind, version } = item
  if (version !== undefined) return new MirrorError('VERSION_NOT_FOUND', message, { address, version }, cause)
  return new MirrorError(NOT_FOUND_CODES[kind], message, { address }, cause)
}

/** Says when a version appears. `until` is in milliseconds since 1970. */
export function formatTooNewNotice(item: ItemSelector, until: number): string {
  const time = new Date(until).toISOString()
  const when = `on ${time.slice(0, 10)} at ${time.slice(11, 16)} UTC`
  return `${formatAddressAndVersion(item)} ${TOO_NEW}. It becomes available ${when}.`
}

/** True for the error of a version list whose allowed versions are all too new. */
export function isMinimumAgeError(error: unknown): boolean {
  return error instanceof Error && error.cause instanceof HiddenByPolicy && error.message.includes(TOO_NEW)
}
