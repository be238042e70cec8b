import { isAboutWithheldCredentials } from '../../../admin-api/problems.ts'
import type { ErrorCode } from '../../../base/errors.ts'
import type { RejectedRequestSummary } from '../../operations/activity/activity-history.ts'
import { findHidingRule } from '../../operations/explain/explain-request.ts'

/** Only operators get these errors, so they are never in the history of clients' requests. */
type OperatorErrorCode =
  | 'ACCEPT_REQUIRED'
  | 'CONSTRAINT_INVALID'
  | 'EXPORT_INCOMPLETE'
  | 'EXPORT_UNVERIFIED'
  | 'IMPORT_FAILED'
  | 'ITEM_NOT_FOUND'
  | 'JOB_CANCELLED'
  | 'JOB_REQUEST_LOST'
  | 'JOB_UNFINISHED'
  | 'ROLE_INSUFFICIENT'
  | 'SIGN_IN_FAILED'
  | 'TOO_MANY_JOBS'
  | 'UNAUTHORIZED'
  | 'VERSION_EXISTS'
  | 'WARM_FAILED'

const CHECK_ADDRESS = 'Check the address and version in the caller’s configuration.'
const CHECK_TOKEN = 'Check the caller’s token with “terramirror doctor”, or create one with “terramirror token”.'
const CHECK_ORIGIN = 'Check the origin with “terramirror doctor”. Cached items are still served.'
const CHECK_BUCKET = 'Check the bucket with “terramirror doctor”.'
const CHECK_CLIENT = 'Find out which program sent this request. Terraform, OpenTofu and git do not send it.'
const TRY_AGAIN = 'Have the caller run the command again.'
const ASK_FOR_KEY = 'Ask the publisher which key is right. Until then, use another version.'
const TELL_PUBLISHER = 'Tell the publisher, and use another version. Once it is fixed, install it again.'
const REFRESH_AFTER_FIX =
  'Tell the publisher, and use another version. Once it is fixed, refresh the item, and install it again.'
const ALLOW_UNSIGNED =
  'If its registry signs nothing, set “verification.signatures: addIfMissing” for that origin. Otherwise, ask the publisher.'

/** What an operator can do. Commands and settings are in quotation marks, so that a test can find them. */
export const REMEDY_BY_ERROR_CODE: Readonly<Record<Exclude<ErrorCode, OperatorErrorCode>, string>> = {
  HOSTILE_INPUT: CHECK_CLIENT,
  INVALID_ADDRESS: CHECK_ADDRESS,
  ORIGIN_NOT_ALLOWED:
    'Add it to “origins”, “git” or “programs”, and to the caller’s policy, if it should be served. “origins” must then list the public registries too.',
  ROUTE_NOT_FOUND: 'Compare the caller’s CLI configuration with the output of “terramirror client-config”.',
  METHOD_NOT_ALLOWED: 'The mirror is read-only. Have the caller push to the git host instead.',
  REQUEST_MISDIRECTED: 'Run that tool where the name leads to the real host, or add the host to “transparent.hosts”.',
  REQUEST_INVALID: `${TRY_AGAIN} If it fails again, check the proxies between the caller and the mirror.`,

  CREDENTIALS_MISSING: CHECK_TOKEN,
  TOKEN_UNKNOWN: CHECK_TOKEN,
  TOKEN_EXPIRED: CHECK_TOKEN,
  TOKEN_REVOKED: CHECK_TOKEN,
  TOKEN_REFUSED: CHECK_TOKEN,
  ISSUER_UNAVAILABLE: 'Check the token’s issuer with “terramirror doctor”.',
  LINK_INVALID: `${TRY_AGAIN} Mirrors that share a host name need the same “auth.linkKey”.`,
  LINK_EXPIRED: TRY_AGAIN,
  AUTH_NOT_CONFIGURED:
    'Run “terramirror token”, and add the “auth” section that it prints. If everyone who can reach the reverse proxy may have your private items, set “auth: off” instead.',

  PROVIDER_NOT_FOUND: CHECK_ADDRESS,
  MODULE_NOT_FOUND: CHECK_ADDRESS,
  VERSION_NOT_FOUND: CHECK_ADDRESS,
  NO_PROVIDER_SERVICE: CHECK_ADDRESS,
  NO_MODULE_SERVICE: CHECK_ADDRESS,
  PLATFORM_NOT_FOUND: 'Use a version that is published for this platform.',
  SIGNATURE_NOT_FOUND: ALLOW_UNSIGNED,
  NOT_CACHED:
    'At a mirror that is online, run “terramirror warm” for it, and “terramirror export”. Then run “terramirror import” here.',
  ITEM_BANNED: 'Use something that the policy allows, or change the policy.',

  UPSTREAM_UNREACHABLE: CHECK_ORIGIN,
  UPSTREAM_TLS:
    'If you trust the issuer of that certificate, add its CA to “upstream.caFile”, or a parent’s CA to “parent.caFile”.',
  UPSTREAM_TIMEOUT: CHECK_ORIGIN,
  UPSTREAM_STATUS: CHECK_ORIGIN,
  UPSTREAM_RATE_LIMITED: 'Wait, or give the mirror a token for that host in “hosts”.',
  UPSTREAM_INVALID: 'Open that URL from the mirror’s machine. It may be the page of a firewall, or a sign-in page.',
  UPSTREAM_TOO_LARGE: 'For an archive, raise “archives.maxArchiveSize”. Otherwise, tell the publisher.',
  UPSTREAM_REFUSED:
    'For your own registry, set “allowPrivateAddresses”, “allowedHosts” or “allowHttp” for that origin. Otherwise, ask the publisher why it points there.',
  MODULE_SOURCE_REFUSED:
    'Have the module published in git or as an https archive. For ssh, set “sshKeyFile” and “knownHostsFile”. For a linked directory, call the module by its git:: source.',
  MODULE_INVALID: TELL_PUBLISHER,
  MODULE_PENDING: TRY_AGAIN,
  GIT_UNAVAILABLE: 'Check git on the mirror’s machine with “terramirror doctor”.',
  PARENT_DENIED: 'Check “parent.tokenFile” with “terramirror doctor”, and that the parent accepts that token.',
  MIRROR_LOOP: 'Correct “origins” or “parent” at one of the mirrors in the loop.',

  CHECKSUMS_INVALID: REFRESH_AFTER_FIX,
  CHECKSUM_MISSING: REFRESH_AFTER_FIX,
  CHECKSUM_MISMATCH: REFRESH_AFTER_FIX,
  ARCHIVE_UNSAFE: REFRESH_AFTER_FIX,
  SIGNATURE_INVALID: ASK_FOR_KEY,
  SIGNATURE_MISSING: ASK_FOR_KEY,
  SIGNATURE_REQUIRED: ALLOW_UNSIGNED,
  KEY_UNREADABLE: 'Report it as a bug in Terramirror, and include the key. Until then, use another version.',
  ORIGIN_KEY_UNUSABLE: 'Renew or replace the key in “signingKeyFile” or “keys” of that origin.',
  RELEASE_CHANGED: 'Ask the publisher why. If the change is right, refresh the item and accept it.',

  STORAGE_FULL:
    'Free some disk space. If the cache is full, delete a pin set, or raise “archives.maxSize” and restart.',
  STORAGE_FAILED: 'Check the disk and the permissions of “dataDir” with “terramirror doctor”.',
  BUCKET_UNAVAILABLE: CHECK_BUCKET,
  BUCKET_REFUSED: CHECK_BUCKET,
  BUCKET_RECORD_INVALID: 'Find out who changed the bucket. Then repair the item with “terramirror refresh --accept”.',
  ITEM_PURGED: TRY_AGAIN,

  CONFIGURATION: 'Correct the setting that the message names, and check it with “terramirror config”.',
  CONFIGURATION_FILE_INVALID: 'The project must add this platform to its lock file.',
  OVERLOADED: 'Have the caller try again. If it happens often, add a replica.',
  OUT_OF_MEMORY: 'Warm fewer roots at once, or give the mirror more memory.',
  PROGRAM_MISSING: 'Finish the upgrade, or reinstall the mirror. Then restart it.',
  SHUTTING_DOWN: TRY_AGAIN,
}

/** A parent passes these on from its own origins, policies and cache. */
const MAY_COME_FROM_PARENT =
  /_NOT_FOUND$|^NO_|^UPSTREAM_(?:STATUS|RATE_LIMITED|TIMEOUT)$|^(?:NOT_CACHED|ORIGIN_NOT_ALLOWED|RELEASE_CHANGED)$/

type Rejection = Pick<RejectedRequestSummary, 'code' | 'message' | 'rule' | 'token'>

/** Where the mirror gets the item. */
export interface RemedySituation {
  readonly isSealed: boolean
  readonly hasParent: boolean
}

/** What an operator of this mirror can do about a rejected request. */
export function getRemedy(rejection: Rejection, { isSealed, hasParent }: RemedySituation): string {
  const { code, message, token } = rejection
  if (token !== undefined) return getTokenRemedy(code)
  const rule = findHidingRule(rejection)
  if (rule !== undefined) return getPolicyRemedy(rule)
  if (isAboutWithheldCredentials(message))
    return 'If the item is private, and you trust the authors at its origin, set “useHostCredentials: true” for that origin.'
  const remedy = getCodeRemedy(code, isSealed)
  if (!hasParent || !MAY_COME_FROM_PARENT.test(code)) return remedy
  return `This is a sidecar, so look up the item at its parent first. ${remedy}`
}

function getTokenRemedy(code: string): string {
  return code === 'TOKEN_EXPIRED'
    ? 'Have the job request its token right before the command, or raise the identity’s leeway in “auth.identities”.'
    : 'If this caller should have access, correct its token or “auth.identities”.'
}

/** One remedy for each setting that hides the item of an explanation. */
export function listPolicyRemedies(findings: readonly { readonly rule?: string | undefined }[]): string[] {
  return [...new Set(findings.flatMap(({ rule }) => (rule === undefined ? [] : getPolicyRemedy(rule))))]
}

/** `rule` is a setting such as `policies.payments.versions`. */
export function getPolicyRemedy(rule: string): string {
  if (rule.startsWith('importedBans.'))
    return 'Lift the ban at the mirror that exported it, and import its next export. Or add that mirror’s ID to “ignoreBansFrom”.'
  if (rule.endsWith('.minimumAge')) return `Wait, use an older version, or add an exception to “${rule}For”.`
  return `Use something that the policy allows, or change “${rule}” and reload the configuration.`
}

function getCodeRemedy(code: string, isSealed: boolean): string {
  // A sealed mirror cannot refresh.
  if (isSealed && code === 'RELEASE_CHANGED')
    return 'Ask the publisher why. If the change is right, run “terramirror purge --forget” for the item, and import it again.'
  const remedies: Readonly<Record<string, string | undefined>> = REMEDY_BY_ERROR_CODE
  const remedy = Object.hasOwn(remedies, code) ? remedies[code] : undefined
  if (isSealed && remedy === REFRESH_AFTER_FIX) return 'Export the item again, and import it here.'
  return remedy ?? 'Look up the code in the manual, under Error codes.'
}
