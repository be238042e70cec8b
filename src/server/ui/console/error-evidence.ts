import { detectItemKind } from '../../../terraform/protocol/item-address.ts'
import { hasGitSourcePrefix } from '../../../terraform/protocol/repository-address.ts'
import { findHttpStatusOfCode } from '../../http/responses/error-response.ts'
import type { RejectedRequestSummary } from '../../operations/activity/activity-history.ts'
import type { ClientError } from './client-error.ts'

/**
 * What a client's error says has happened. After `version`, `platform` and `ref`, the client got a list that lacked it,
 * so no request was rejected. After `elsewhere`, the mirror's responses were not the problem.
 */
export type FailureKind =
  | 'code'
  | 'credentials'
  | 'provider'
  | 'module'
  | 'repository'
  | 'download'
  | 'git'
  | 'version'
  | 'platform'
  | 'ref'
  | 'elsewhere'
  | 'unknown'

/** By the name of a row of the troubleshooting page. All other rows are `elsewhere`. */
const KINDS: Readonly<Record<string, FailureKind>> = {
  'token-missing': 'credentials',
  'git-token-missing': 'credentials',
  'provider-not-found': 'provider',
  'not-in-registry': 'provider',
  'module-not-found': 'module',
  'repository-not-served': 'repository',
  'checksum-mismatch': 'download',
  'private-address': 'download',
  'disk-full': 'download',
  'module-download-failed': 'download',
  'git-origin-fails': 'git',
  'version-not-found': 'version',
  'locked-version-gone': 'version',
  'module-version-not-found': 'version',
  'platform-missing': 'platform',
  'git-tag-missing': 'ref',
}

export function classifyClientError({ codes, known: [first], status }: ClientError): FailureKind {
  if (codes.length > 0) return 'code'
  if (first !== undefined) return KINDS[first.name ?? ''] ?? 'elsewhere'
  return status === undefined ? 'unknown' : 'download'
}

/** The rejections that would make a client print this error. That is never a rejection of another version. */
export function findMatchingRejections(
  error: ClientError,
  rejections: readonly RejectedRequestSummary[],
): RejectedRequestSummary[] {
  const kind = classifyClientError(error)
  return rejections.filter((rejection) => isOfKind(rejection, kind, error) && isOfItem(rejection, kind, error))
}

function isOfKind({ item, code }: RejectedRequestSummary, kind: FailureKind, error: ClientError): boolean {
  const status = findHttpStatusOfCode(code) ?? 0
  const hasVersion = item.includes(' ')
  switch (kind) {
    case 'code':
      return error.codes.includes(code)
    case 'credentials':
      return status === 401 || status === 403
    case 'provider':
    case 'module':
    case 'repository':
      return status === 404 && !hasVersion && (hasGitSourcePrefix(item) ? 'repository' : detectItemKind(item)) === kind
    case 'download':
      return hasVersion && (error.status === undefined ? status >= 500 : status === error.status)
    case 'git':
      return error.status === undefined || status === error.status
    case 'unknown':
      return hasVersion || error.versions.length === 0
    default:
      return false
  }
}

function isOfItem({ item, platform }: RejectedRequestSummary, kind: FailureKind, error: ClientError): boolean {
  const [address = '', version] = item.split(' ')
  // A token is rejected before the request's item is read.
  if (item === '') return kind === 'code' || kind === 'credentials'
  // Terraform names a missing module only by its call.
  if (error.addresses.length === 0) return kind === 'code' || kind === 'module'
  const isOtherPlatform = platform !== undefined && (error.platform ?? platform) !== platform
  const isOtherVersion = version !== undefined && !error.versions.includes(version)
  return error.addresses.includes(address) && !isOtherVersion && !isOtherPlatform
}
