import { expect, test } from 'vitest'
import { GitFailed } from '../../../../src/server/upstream/git/git-command.ts'
import { summarizeGitStderr, translateGitError } from '../../../../src/server/upstream/git/git-failure.ts'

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
