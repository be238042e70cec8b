import { isMirrorError, MirrorError } from '../../../base/errors.ts'
import { DEFAULT_REGISTRIES, findClientByDefaultRegistry } from '../../../terraform/protocol/default-registry.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import type { ItemVersion } from '../../../terraform/protocol/item-address.ts'
import type { AllowedUpstreamSources } from '../upstreams.ts'
import { formatAddressAndVersion } from './not-found-errors.ts'

/** A server says with these that it lacks an endpoint. */
const NOT_IMPLEMENTED_STATUSES = [405, 501]
/** Many private registries without details respond like a proxy that blocks the request. */
const AMBIGUOUS_STATUSES = [400, 401, 403, 410]

/** True for the two public registries, also behind a `url`. A sidecar gets only what its parent passes on. */
export function isDatedRegistry(hostname: Hostname, sources: AllowedUpstreamSources): boolean {
  return findClientByDefaultRegistry(hostname) !== undefined && sources.parentOf?.(hostname) === undefined
}

/** Terraform's registry has details with a date for each version, so its "no date" is never final. */
export function datesEveryVersion(hostname: Hostname, sources: AllowedUpstreamSources): boolean {
  const isDirect = sources.urlOf(hostname) === undefined && sources.parentOf?.(hostname) === undefined
  return hostname === DEFAULT_REGISTRIES.terraform && isDirect
}

/** True if the error may mean only that the server has no details, which are optional in the protocols. */
export function mayLackDetails(error: unknown, hostname: Hostname, sources: AllowedUpstreamSources): boolean {
  if (!isMirrorError(error)) return false
  const status = getStatus(error)
  const isPrivate = findClientByDefaultRegistry(hostname) === undefined
  if (NOT_IMPLEMENTED_STATUSES.includes(status)) return isPrivate || sources.urlOf(hostname) !== undefined
  return isPrivate && (AMBIGUOUS_STATUSES.includes(status) || error.code === 'UPSTREAM_INVALID')
}

/** Says why the mirror made this request. Clients never make it, so a firewall that works for them may block it. */
export function explainBlockedDate(error: unknown): unknown {
  if (!isMirrorError(error) || !error.is('UPSTREAM_STATUS', 'UPSTREAM_INVALID')) return error
  return new MirrorError(
    error.code,
    `minimumAge needs the release date, but ${error.message}`,
    error.fields,
    error.cause,
  )
}

export function unrelatedDetailsError(item: ItemVersion): MirrorError<'UPSTREAM_INVALID'> {
  const host = item.address.hostname
  const reason = 'the details are not about this version'
  const message = `minimumAge needs the release date of ${formatAddressAndVersion(item)}, but ${reason}; check for a proxy or firewall in front of ${host}`
  return new MirrorError('UPSTREAM_INVALID', message, { host, upstreamUrl: `https://${host}/`, reason })
}

function getStatus(error: MirrorError): number {
  return error.is('UPSTREAM_STATUS') ? error.fields.upstreamStatus : 0
}
