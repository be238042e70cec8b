import { BANNED_VERSION } from './troubleshooting-setup.ts'

const BAN = `hidden by policy.versions: it does not satisfy "!= ${BANNED_VERSION}"`
const LIFT = 'change “policy.versions”'
const CANDIDATES = 'These requests are candidates'

/**
 * What the console gives as the first cause for the output of a scenario. `…` matches any text. For all other
 * scenarios, it is the advice in their row of docs/troubleshooting.md.
 */
export const CONSOLE_CAUSES: Readonly<Record<string, string>> = {
  'token-missing': 'needs a token, and none was sent…CREDENTIALS_MISSING',
  'module-token-missing': `needs the mirror's token under the registry's name…CREDENTIALS_MISSING`,
  'module-token-unknown': `${CANDIDATES}…TOKEN_UNKNOWN`,
  'module-token-revoked': `${CANDIDATES}…TOKEN_REVOKED`,
  'module-token-expired': `${CANDIDATES}…TOKEN_EXPIRED`,

  'provider-not-found': 'has no provider acme/provider-not-found…PROVIDER_NOT_FOUND',
  'not-in-registry': 'has no provider acme/not-in-registry…PROVIDER_NOT_FOUND',
  'origin-not-allowed': 'ORIGIN_NOT_ALLOWED',
  'version-not-found': 'needs 2.0.0. The mirror knows no such version. It knows 1.0.0…its origin does not list it',
  'locked-version-gone': 'needs 1.0.0. The mirror knows no such version. It knows 1.1.0',
  'platform-missing':
    'client needs it for …, and the mirror has it only for …The provider was not built for this platform',
  'sealed-not-cached': 'NOT_CACHED…terramirror import',

  'origin-down': 'UPSTREAM_UNREACHABLE',
  'origin-hangs': 'UPSTREAM_TIMEOUT',
  'origin-fails': 'UPSTREAM_STATUS',
  'rate-limit': 'UPSTREAM_RATE_LIMITED',
  'origin-untrusted': 'UPSTREAM_TLS',
  'origin-wants-token': 'returned status 401…UPSTREAM_STATUS',
  'origin-html': 'UPSTREAM_INVALID',
  'private-address': 'UPSTREAM_REFUSED',
  'too-large': 'UPSTREAM_TOO_LARGE',
  'bad-signature': 'SIGNATURE_INVALID',
  'not-signed': 'SIGNATURE_REQUIRED',
  'checksum-missing': 'CHECKSUM_MISSING',
  'signature-missing': 'SIGNATURE_MISSING',
  'archive-unsafe': 'ARCHIVE_UNSAFE',
  'platform-missing-in-registry': 'client needs it for …, and the mirror has it',
  'checksums-invalid': 'CHECKSUMS_INVALID',
  'checksum-mismatch': 'CHECKSUM_MISMATCH',
  'disk-full': 'STORAGE_FULL',

  'module-download-failed': 'huge.zip…UPSTREAM_STATUS',
  'module-source-refused': 'MODULE_SOURCE_REFUSED',
  'module-private-git': 'denies anonymous access',
  'module-invalid': 'MODULE_INVALID',
  'module-lfs-missing': 'from Git LFS',
  'module-not-found': 'has no module acme/module-not-found/aws',
  'module-version-not-found': 'No policy has hidden a version…The origin lists 1 version',
  'module-sealed': '1 version is cached…terramirror import',

  'git-token-missing': 'The mirror has auth, and git has no valid token',
  'git-tag-missing': 'git-tag-missing v9.9.9: No such tag, branch or commit is cached…does not have the tag',
  'git-commit-missing': 'git-commit-missing 1111…does not have the tag, branch or commit',
  'git-origin-fails': 'returned error: 500…UPSTREAM_STATUS',
  'git-banned': 'hidden by policy.git…change “policy.git”',
  'repository-not-served': 'ORIGIN_NOT_ALLOWED',

  'provider-banned': 'hidden by policy.providers…change “policy.providers”',
  'version-banned': `hidden from ci…${BAN}…${LIFT}`,
  'range-banned': `needs >= 1.2.0, != 1.4.0, < 2.0.0…${BAN}…${LIFT}`,
  'version-banned-in-registry': `needs ~> 1.5…${BAN}…${LIFT}`,
  'locked-version-banned': `needs ${BANNED_VERSION}…${BAN}…${LIFT}…init -upgrade`,
  'version-hidden-from-team': 'hidden from payments…hidden by policies.payments.versions…change “policies.payments',
  'version-too-new': 'hidden by policy.minimumAge: it is too new until…“policy.minimumAgeFor”',
  'version-missing-beside-ban': 'needs ~> 7.0. The mirror knows no such version',
  'module-banned': 'acme/module-banned/aws…hidden by policy.modules',
  'module-version-banned': `If it is one of these, a policy hid it…${BAN}`,
}
