import { isMirrorError, MirrorError } from '../../../base/errors.ts'
import { refusedSource } from '../../../terraform/protocol/module-source.ts'
import { placeOf } from '../failure.ts'
import { GitFailed } from './git-command.ts'

const URLS = /\b[a-z+]+:\/\/\S+?(?=(?:':?)?(?:\s|$))/gi

/** What git says if it cannot write for lack of space. */
export const DISK_FULL = /no space left on device|disk quota exceeded|out of diskspace/i

const NOT_FOUND = /not found|does not exist|does not appear to be a git/i

type Explain = (place: { host: string; upstreamUrl: string }, said: string) => MirrorError

/** Messages of git and their meanings. The first match counts. */
const MEANINGS: readonly (readonly [pattern: RegExp, explain: Explain])[] = [
  [
    DISK_FULL,
    (place) =>
      new MirrorError('STORAGE_FULL', `Cannot fetch ${place.upstreamUrl}: the disk is full.`, { operation: 'fetch' }),
  ],
  [
    /cannot run ssh|\bssh: (?:command )?not found/i,
    () => refusedSource('git::ssh', "`ssh` is not installed on the mirror's machine"),
  ],
  [
    /protocol .* (?:not supported|disabled)|transport .* not allowed/i,
    (place, said) =>
      new MirrorError('UPSTREAM_REFUSED', `Refused to follow ${place.upstreamUrl}: only https and ssh are allowed`, {
        ...place,
        reason: said,
      }),
  ],
  [
    /alternate disabled/i,
    (place) => {
      const reason = 'its objects are in another repository (http-alternates), which is not supported'
      return new MirrorError('UPSTREAM_REFUSED', `Refused to fetch ${place.upstreamUrl}: ${reason}`, {
        ...place,
        reason,
      })
    },
  ],
  [
    /host key verification failed|no .* host key is known/i,
    (place, said) =>
      new MirrorError(
        'UPSTREAM_TLS',
        `the ssh host key of ${place.host} is not known: ${said}. Add it to the file that hosts.${place.host}.knownHostsFile names`,
        place,
      ),
  ],
  [
    /certificate|self.signed|unknown ca/i,
    (place, said) =>
      new MirrorError(
        'UPSTREAM_TLS',
        `The certificate of ${place.host} is not trusted: ${tlsReason(said)} (${place.upstreamUrl}). If a private CA issued it, set hosts.${place.host}.caFile or upstream.caFile to that CA`,
        place,
      ),
  ],
  [
    /permission denied|could not read (?:user|pass)|authentication failed|error: 40[13]|access denied/i,
    (place, said) =>
      status(place, 401, `${said}; set or check the credentials in hosts.${place.host} of the configuration`),
  ],
  [NOT_FOUND, (place, said) => status(place, 404, said)],
  [/error: (5\d\d)/i, (place, said) => status(place, Number(/error: (5\d\d)/i.exec(said)?.[1] ?? 502), said)],
  [
    /could not resolve|connection|timed out|hung up|early eof|rpc failed|unreachable|too slow|ssl|tls|disconnect/i,
    (place, said) => new MirrorError('UPSTREAM_UNREACHABLE', `Cannot read ${place.upstreamUrl}: ${said}`, place),
  ],
]

/** GitHub words its limit for anonymous clients like this, and returns 200. */
const RATE_LIMIT = /error: 429|http 429|too many requests|rate limit|temporarily limiting/i

/** The HTTP status if git failed because the host limits our requests. */
export function findRateLimit(error: unknown): number | undefined {
  return error instanceof GitFailed && RATE_LIMIT.test(withoutNames(error.stderr)) ? 429 : undefined
}

/** Whether git failed because a host, or our own proxy, denied access. */
export function isAccessRefused(error: unknown): boolean {
  return (
    error instanceof GitFailed &&
    /\b40[13]\b|authentication failed|could not read (?:user|pass)/i.test(withoutNames(error.stderr))
  )
}

/** Whether git failed because the host does not have what was requested. */
export function isNotFound(error: unknown): boolean {
  return error instanceof GitFailed && NOT_FOUND.test(withoutNames(error.stderr))
}

/** Turns any error of a fetch into a `MirrorError` where possible. `refusal` is why our proxy rejected a connection: git only knows that it did. */
export function gitError(error: unknown, url: URL, refusal: MirrorError | undefined): unknown {
  if (isMirrorError(error) || !(error instanceof GitFailed)) return error
  if (refusal !== undefined) return refusal
  const place = placeOf(url)
  const said = firstComplaint(error.stderr)
  const plain = withoutNames(error.stderr)
  const explain = MEANINGS.find(([pattern]) => pattern.test(plain))?.[1]
  if (explain !== undefined) return explain(place, said)
  const message = `the repository ${place.upstreamUrl} cannot be fetched: ${said}`
  return new MirrorError('UPSTREAM_INVALID', message, { ...place, reason: said }, error)
}

function status(place: { host: string; upstreamUrl: string }, upstreamStatus: number, said: string): MirrorError {
  const message = `the repository ${place.upstreamUrl} cannot be fetched: ${said}`
  return new MirrorError('UPSTREAM_STATUS', message, { ...place, upstreamStatus })
}

/** Git's CA file is a temporary copy, so its path would mislead. */
function tlsReason(said: string): string {
  return said.replace(/^fatal: unable to access '.*?': /, '').replace(/\.? \(?CAfile: .*/, '')
}

/** Removes names that others chose, because a repository may be called `certificate-not-found`. */
function withoutNames(stderr: string): string {
  return stderr
    .replaceAll(URLS, '')
    .replaceAll(/'[^']*'/g, '')
    .replaceAll(/\brefs\/\S+/g, '')
}

/** The most telling line, in plain characters. Without URLs, because they may contain secrets. */
export function firstComplaint(stderr: string): string {
  const lines = stderr.split('\n').map((line) => line.trim())
  const line =
    lines.find((text) => /^(?:fatal|error|remote|ssh|.*denied)/i.test(text)) ?? lines.find((text) => text !== '')
  return (line ?? 'git gave no reason')
    .replaceAll(URLS, '(URL)')
    .replaceAll(/[^\x20-\x7e]/g, '?')
    .slice(0, 200)
}
