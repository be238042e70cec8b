import * as certificates from '../src/base/net/ca-certificates.ts'
import * as git from '../src/server/upstream/git/git-environment.ts'

/*
 * No test reaches a public server, but each git that a mirror starts would parse hundreds of public CA certificates.
 * This affects only the test's own process, so test the real roots in a child process. Spies would not last, because
 * tests restore them.
 */

// Vitest runs this again for each file, with the same modules.
if (!Object.getOwnPropertyDescriptor(git, 'prepareGitFetchEnvironment')?.value) {
  const { prepareGitFetchEnvironment } = git
  const value: typeof prepareGitFetchEnvironment = async (parts) => ({
    ...(await prepareGitFetchEnvironment(parts)),
    GIT_SSL_CAPATH: '/nonexistent',
  })
  Object.defineProperty(git, 'prepareGitFetchEnvironment', { value })
  Object.defineProperty(certificates, 'listDefaultRootCas', { value: () => [] })
}
