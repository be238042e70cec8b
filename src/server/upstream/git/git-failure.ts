import { isMirrorError, MirrorError } from '../../../base/errors.ts'
import { getUrlHostAndPort } from '../../../base/net/host-port.ts'
import { redactSecrets } from '../../../base/redaction.ts'
import { GIT_ERROR_PREFIX } from '../../../terraform/protocol/mirror-error.ts'
import { rejectedModuleSourceError } from '../../../terraform/protocol/module-source.ts'
import { isDeniedByGitHost } from '../git-repository-store.ts'
import type { WithheldCredentials } from '../http/credentials.ts'
import { redactErrorBody } from '../http/error-body.ts'
import { toUpstreamErrorFields } from '../http/upstream-errors.ts'
import { GitFailed } from './git-command.ts'

const URLS = /\b[a-z+]{1,32}:\/\/\S+?(?=(?:':?)?(?:\s|$))/gi
/** A URL with its quotes and its preposition, so that a sentence is whole without it. */
const URL_PHRASES = new RegExp(`(?: (?:for|from|to|at))? ?'?${URLS.source}'?`, 'gi')

export const GIT_DISK_FULL_PATTERN = /no space left on device|disk quota exceeded|out of diskspace/i

/** Git got status 401, and had no password to send. Its own words are about a prompt, which nobody could see. */
const NO_LOGIN = /could not read (?:user|pass)/i

/**
 * Leaves out what Gitea and GitLab say over ssh about a missing repository, which is therefore `UPSTREAM_INVALID`. As
 * "not found" it would be cached, and fail an `init` right after the repository is created.
 */
const NOT_FOUND = /not found|does not exist|does not appear to be a git/i

/** Gitea, Gerrit and Azure DevOps name a repository without quotes. */
const UNQUOTED_NAMES =
  /(?<=Cannot find repository: |not authorized to read |Project not found: ).*|(?<=or identifier ).*(?= does not exist)/g

/** A status for which `isOutageStatus` is true. Git quotes curl, or after a POST may name only the status. */
const OUTAGE_STATUS = /(?:error:|RPC failed; HTTP) (408|5\d\d)\b/i
/** Git's own line with such a status. It has no prefix if a pack of the dumb protocol failed. */
const OUTAGE_LINE =
  /^(?:(?:fatal|error): .*(?:returned error:|RPC failed; HTTP)|The requested URL returned error:) (?:408|5\d\d)\b/

type Explain = (
  fields: { host: string; upstreamUrl: string },
  gitMessage: string,
  output: { stderr: string; diagnosis: string },
) => MirrorError

/** Git's error messages, and the errors that they map to. The first match wins. */
const ERROR_PATTERNS: readonly (readonly [pattern: RegExp, explain: Explain])[] = [
  [
    GIT_DISK_FULL_PATTERN,
    (fields) =>
      new MirrorError('STORAGE_FULL', `Cannot fetch ${fields.upstreamUrl}: the disk is full.`, { operation: 'fetch' }),
  ],
  [
    /cannot run ssh|\bssh: (?:command )?not found/i,
    () => rejectedModuleSourceError('git::ssh', "`ssh` is not installed on the mirror's machine"),
  ],
  [
    /protocol .{0,200} (?:not supported|disabled)|transport .{0,200} not allowed/i,
    (fields, gitMessage) =>
      new MirrorError('UPSTREAM_REFUSED', `Refused to follow ${fields.upstreamUrl}: only https and ssh are allowed`, {
        ...fields,
        reason: gitMessage,
      }),
  ],
  [
    /alternate disabled/i,
    (fields) => {
      const reason = 'its objects are in another repository (http-alternates), which is not supported'
      return new MirrorError('UPSTREAM_REFUSED', `Refused to fetch ${fields.upstreamUrl}: ${reason}`, {
        ...fields,
        reason,
      })
    },
  ],
  [
    /host key verification failed|no .{0,200} host key is known/i,
    (fields, gitMessage) =>
      new MirrorError(
        'UPSTREAM_TLS',
        `the ssh host key of ${fields.host} is not known: ${gitMessage}. Add it to the file that hosts.${fields.host}.knownHostsFile names`,
        fields,
      ),
  ],
  [
    /certificate|self.signed|unknown ca/i,
    (fields, gitMessage) =>
      new MirrorError(
        'UPSTREAM_TLS',
        `The certificate of ${fields.host} is not trusted: ${tlsReason(gitMessage)} (${fields.upstreamUrl}). If a private CA issued it, set hosts.${fields.host}.caFile or upstream.caFile to that CA`,
        fields,
      ),
  ],
  [
    /permission denied|could not read (?:user|pass)|authentication failed|error: 40[13]|access denied/i,
    (fields, gitMessage, { stderr }) =>
      statusError(
        fields,
        401,
        `${NO_LOGIN.test(stderr) ? 'the host requires a login' : gitMessage}; set or check the credentials in hosts.${fields.host} of the configuration`,
      ),
  ],
  [NOT_FOUND, (fields, gitMessage) => statusError(fields, 404, gitMessage)],
  [
    OUTAGE_STATUS,
    (fields, gitMessage, { stderr, diagnosis }) => {
      const sender = stderr.includes(`remote: ${GIT_ERROR_PREFIX}`) && { isFromMirror: true as const }
      return statusError({ ...fields, ...sender }, Number(OUTAGE_STATUS.exec(diagnosis)?.[1]), gitMessage)
    },
  ],
  [
    /could not resolve|connection|timed out|hung up|early eof|rpc failed|unreachable|too slow|ssl|tls|disconnect/i,
    (fields, gitMessage) =>
      new MirrorError('UPSTREAM_UNREACHABLE', `Cannot read ${fields.upstreamUrl}: ${gitMessage}`, fields),
  ],
]

/** "temporarily limiting" is GitHub's message for anonymous clients, which it sends with status 200. */
const RATE_LIMIT = /error: 429|http 429|too many requests|rate limit|temporarily limiting/i

/** The HTTP status if git failed because the host limits our requests. */
export function findGitRateLimitStatus(error: unknown): number | undefined {
  return error instanceof GitFailed && RATE_LIMIT.test(getDiagnosis(error)) ? 429 : undefined
}

/** Whether git failed with GitHub's message for anonymous clients. */
export function isAnonymousLimitMessage(error: unknown): boolean {
  return error instanceof GitFailed && /temporarily limiting/i.test(getDiagnosis(error))
}

/** The host that returned 401 while git had no login for it. After a redirect, it is not the requested one. */
export function findHostRequiringLogin(error: unknown): URL | undefined {
  const url = error instanceof GitFailed && /could not read Username for '([^']+)'/.exec(error.stderr)?.[1]
  return (url && URL.parse(url)) || undefined
}

/** Whether git failed with status 401, which unlike 403 says that the host does not know the login. */
export function isGitUnauthorized(error: unknown): boolean {
  if (!(error instanceof GitFailed)) return false
  const diagnosis = getDiagnosis(error)
  return NO_LOGIN.test(diagnosis) || /^fatal: authentication failed|error: 401/im.test(diagnosis)
}

/** Whether git failed because a host, or our own proxy, denied access. */
export function isGitAccessDenied(error: unknown): boolean {
  return (
    error instanceof GitFailed &&
    /\b40[13]\b|authentication failed|could not read (?:user|pass)/i.test(getDiagnosis(error))
  )
}

/** Whether git failed because the host does not have what was requested. */
export function isGitNotFoundError(error: unknown): boolean {
  return error instanceof GitFailed && NOT_FOUND.test(getDiagnosis(error))
}

/**
 * Converts the error of a fetch to a `MirrorError` where possible. `proxyError` is why our proxy rejected a connection,
 * which git does not know. Git prints the host's error body, which may echo one of `secrets`.
 */
export function translateGitError(
  error: unknown,
  url: URL,
  proxyError: MirrorError | undefined,
  secrets: readonly string[] = [],
): unknown {
  if (isMirrorError(error) || !(error instanceof GitFailed)) return error
  if (proxyError !== undefined) return proxyError
  const fields = toUpstreamErrorFields(url)
  const redacted = redactErrorBody(error.stderr, secrets)
  const gitMessage = summarizeGitStderr(redacted)
  const diagnosis = getDiagnosis(error)
  const explain = ERROR_PATTERNS.find(([pattern]) => pattern.test(diagnosis))?.[1]
  if (explain !== undefined) return explain(fields, gitMessage, { stderr: withoutNames(error.stderr), diagnosis })
  const message = `the repository ${fields.upstreamUrl} cannot be fetched: ${gitMessage}`
  return new MirrorError('UPSTREAM_INVALID', message, { ...fields, reason: gitMessage }, new GitFailed(redacted))
}

/**
 * True if the host or this mirror's own rules deny access to a repository, as opposed to an outage or a rate limit.
 * Hosts report a private repository as missing, so that counts too.
 */
export function isRepositoryDenied(error: unknown): error is MirrorError {
  if (!isMirrorError(error)) return false
  return isDeniedByGitHost(error) || error.is('MODULE_SOURCE_REFUSED', 'UPSTREAM_REFUSED')
}

/** Hosts hide a private repository behind a 401, a 404 or a sign-in page. Clients show only the start of a message. */
export function explainWithheld(
  failure: MirrorError,
  { url, isAnonymous }: { url: URL; isAnonymous: boolean },
  { hosts, setting, remedy, note }: WithheldCredentials,
): void {
  const { token, basic, sshKeyFile } = hosts.get(getUrlHostAndPort(url)) ?? {}
  const hasLogin = (token ?? basic) !== undefined
  // The source may have had an ssh URL, and its host may not work over https at all.
  const hasOnlyKey = !hasLogin && sshKeyFile !== undefined
  const { upstreamStatus: status, upstreamUrl } = failure.is('UPSTREAM_STATUS') ? failure.fields : {}
  if (status === 401 && isAnonymous) {
    const denial = `${upstreamUrl} denies anonymous access, so it may be private or deleted`
    const loginRemedy = remedy && `; a private repository needs hosts.${url.host}.token${remedy}`
    failure.message =
      hasLogin || hasOnlyKey
        ? `${setting} is false, and ${denial}${remedy}`
        : `${denial}, unless a firewall blocks ${url.host}${loginRemedy}`
    return
  }
  const mayBeHidden = status === 401 || status === 404 || failure.is('UPSTREAM_INVALID')
  if ((hasLogin && mayBeHidden) || (hasOnlyKey && failure.code.startsWith('UPSTREAM_'))) failure.message += note
}

export function loginRejectedError(url: URL): MirrorError {
  const fields = toUpstreamErrorFields(url)
  const message = `the host rejected the mirror's credentials with status 401, for the repository ${fields.upstreamUrl}; check hosts.${fields.host} in the configuration`
  return new MirrorError('UPSTREAM_STATUS', message, { ...fields, upstreamStatus: 401 })
}

function statusError(
  fields: { host: string; upstreamUrl: string; isFromMirror?: true },
  upstreamStatus: number,
  gitMessage: string,
): MirrorError {
  const message = `the repository ${fields.upstreamUrl} cannot be fetched: ${gitMessage}`
  return new MirrorError('UPSTREAM_STATUS', message, { ...fields, upstreamStatus })
}

/** Git's CA file is a temporary copy, so its path would mislead. */
function tlsReason(gitMessage: string): string {
  return gitMessage.replace(/\.? \(?CAfile: .*/, '')
}

/**
 * The part of git's output that says why it failed. For a server error or a timeout, that is only git's own line: the
 * host's page may say "not found" or "access denied" about its backend.
 */
function getDiagnosis(error: GitFailed): string {
  const output = withoutNames(error.stderr)
  return output.split('\n').findLast((line) => OUTAGE_LINE.test(line)) ?? output
}

/** Removes names that others chose, because a repository may be called `certificate-not-found`. */
function withoutNames(stderr: string): string {
  return stderr
    .replaceAll(UNQUOTED_NAMES, '')
    .replaceAll(URLS, '')
    .replaceAll(/'[^'\n]*'/g, '')
    .replaceAll(/\brefs\/\S+/g, '')
}

/** The most informative line, in printable ASCII. URLs are removed, because they may contain secrets. */
export function summarizeGitStderr(stderr: string): string {
  // Hosts frame their messages with lines that are empty but for a prefix or a rule.
  const lines = stderr.split('\n').flatMap((line) => (/^(?:\w+:)?[\s=*-]*$/.test(line) ? [] : line.trim()))
  const line = lines.find((text) => /^(?:fatal|error|remote|ssh(?!-keygen)|host key|.*denied)/i.test(text)) ?? lines[0]
  return redactSecrets(line ?? 'git gave no reason', '(redacted)')
    .replace(/^fatal: unable to access '.*?': /, '')
    .replaceAll(URL_PHRASES, '')
    .replaceAll(/[^\x20-\x7e]/g, '?')
    .slice(0, 200)
}
