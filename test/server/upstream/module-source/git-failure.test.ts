import { expect, test } from 'vitest'
import { GitFailed } from '../../../../src/server/upstream/git/git-command.ts'
import {
  findGitRateLimitStatus,
  isAnonymousLimitMessage,
  isGitAccessDenied,
  isGitNotFoundError,
  isGitUnauthorized,
  isRepositoryDenied,
  summarizeGitStderr,
  translateGitError,
} from '../../../../src/server/upstream/git/git-failure.ts'

const REASON = 'server certificate verification failed'
const STDERR = `fatal: unable to access 'https://git.test/a/b/?secret': ${REASON}. CAfile: /tmp/work/ca.pem CRLfile: none`

test("the error for a git host's untrusted certificate names the caFile setting, and no temporary path", () => {
  expect(translateGitError(new GitFailed(STDERR), new URL('https://git.test/a/b'), undefined)).toMatchObject({
    code: 'UPSTREAM_TLS',
    message: expect.stringMatching(`trusted: ${REASON} \\(https://git.test/a/b\\).* hosts.git.test.caFile`),
  })
})

const NO_REMOTE = 'fatal: Could not read from remote repository.\n\nPlease make sure you have the correct access rights'

test.each([
  ['Gitea over ssh', 'error:\nerror: Cannot find repository: a/b\nerror:\n', 'error: Cannot find repository: a/b'],
  ['a host with a banner', 'remote: \nremote: =======\nremote: \nremote: No access\n', 'remote: No access'],
  ['ssh', 'Host key verification failed.\r\n', 'Host key verification failed.'],
])('errors quote the line in which %s gives its reason', (_, stderr, line) => {
  expect(summarizeGitStderr(stderr + NO_REMOTE)).toBe(line)
})

test.each([
  ["fatal: unable to access 'https://git.test/a?secret': Empty reply from server", 'Empty reply from server'],
  ["fatal: Authentication failed for 'https://git.test/a?secret'", 'fatal: Authentication failed'],
  ["fatal: repository 'https://git.test/a?secret' not found", 'fatal: repository not found'],
  ['remote: Sign in at https://git.test/sso?secret first', 'remote: Sign in first'],
])('errors quote "%s" without its URL or a placeholder', (stderr, line) => {
  expect(summarizeGitStderr(stderr)).toBe(line)
})

test.each([
  ['error:\nerror: Cannot find repository: acme/NAME\nerror:\n', 'UPSTREAM_INVALID'],
  ['error: User: 4:carol with Key: 2:k is not authorized to read acme/NAME.\n', 'UPSTREAM_INVALID'],
  [
    'remote: TF401019: The Git repository with name or identifier NAME does not exist or you do not have permissions for the operation you are attempting.\n',
    'UPSTREAM_STATUS',
  ],
  [
    "remote: ERROR: The project you were looking for could not be found or you don't have permission to view it.\n",
    'UPSTREAM_INVALID',
  ],
  ['fatal: Project not found: acme/NAME\n', 'UPSTREAM_STATUS'],
  ["fatal: '/srv/NAME.git' does not appear to be a git repository\n", 'UPSTREAM_STATUS'],
])("a repository's name does not change what %j means", (stderr, code) => {
  for (const name of ['net', 'acm-certificate', 'vpn-connection', 'self-signed', 'page-403', 'API Rate Limit']) {
    const failure = new GitFailed(stderr.replace('NAME', name) + NO_REMOTE)
    const error = translateGitError(failure, new URL('ssh://git@git.test/acme/net.git'), undefined)
    expect(error, name).toMatchObject({ code })
    expect(isRepositoryDenied(error), name).toBe(true)
    expect(isGitAccessDenied(failure), name).toBe(false)
    expect(findGitRateLimitStatus(failure), name).toBeUndefined()
  }
})

test.each([
  'upstream not found',
  'open /data/HEAD: permission denied',
  'password authentication failed for user "gitea"',
  'relation "repository" does not exist',
  'protocol h2 not supported by backend',
  'backend certificate expired',
  'write /tmp/pack: no space left on device',
  'backend error: 401',
  'backend error: 429',
  'the rate limit service is down',
  'we are temporarily limiting maintenance',
  "Backend not found. We're working on it.",
  'Please wait\rnot found',
  'Please wait\u2028access denied',
])('status 503 is an outage, even if its page says %j', (page) => {
  const ownLine = "fatal: unable to access 'https://git.test/a/b/': The requested URL returned error: 503\n"
  // Only the end of a long output is kept, so its first line may have lost its prefix.
  for (const prefix of ['remote: ', '']) {
    const failure = new GitFailed(`${prefix}${page}\n${ownLine}`)
    const error = translateGitError(failure, new URL('https://git.test/a/b'), undefined)
    expect(error).toMatchObject({ code: 'UPSTREAM_STATUS', fields: { upstreamStatus: 503 } })
    expect(isRepositoryDenied(error)).toBe(false)
    expect([findGitRateLimitStatus(failure), isAnonymousLimitMessage(failure)]).toEqual([undefined, false])
    for (const isLasting of [isGitAccessDenied, isGitUnauthorized, isGitNotFoundError])
      expect(isLasting(failure), isLasting.name).toBe(false)
  }
})

test.each([
  ['the list of refs', "fatal: unable to access 'https://git.test/a/b/': The requested URL returned error: STATUS"],
  ['a POST', 'error: RPC failed; HTTP STATUS curl 22 The requested URL returned error: STATUS\nfatal: expected flush'],
  ['a POST without an error of curl', 'error: RPC failed; HTTP STATUS\nfatal: the remote end hung up unexpectedly'],
  [
    'an object of the dumb protocol',
    'error: The requested URL returned error: STATUS (curl_result = 22, http_code = STATUS, sha1 = 0a1b)\nerror: fetch failed.',
  ],
  [
    'a pack of the dumb protocol',
    'error: Unable to get pack file https://git.test/a/b/objects/pack/p.pack\nThe requested URL returned error: STATUS',
  ],
])('every status of an outage is recognized for %s, whatever its page says', (_, ownLines) => {
  for (const upstreamStatus of [408, 500, 502, 503, 504, 522]) {
    const failure = new GitFailed(
      `remote: Error: 599, not found\n${ownLines.replaceAll('STATUS', `${upstreamStatus}`)}\n`,
    )
    const error = translateGitError(failure, new URL('https://git.test/a/b'), undefined)
    expect(error).toMatchObject({ code: 'UPSTREAM_STATUS', fields: { upstreamStatus } })
  }
})

test("an apostrophe in a page does not hide git's own reason", () => {
  const failure = new GitFailed("remote: We're sorry\nfatal: Authentication failed for 'https://git.test/a/b/'\n")
  expect([isGitUnauthorized(failure), isGitAccessDenied(failure)]).toEqual([true, true])
})

test('status 404 is a missing repository, even if its page has the number of a server error', () => {
  const failure = new GitFailed("remote: Error: 503\nfatal: repository 'https://git.test/a/b/' not found\n")
  const error = translateGitError(failure, new URL('https://git.test/a/b'), undefined)
  expect([isRepositoryDenied(error), isGitNotFoundError(failure)]).toEqual([true, true])
})
