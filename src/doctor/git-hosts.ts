import { join } from 'node:path'
import { awaitUnlessAborted } from '../base/concurrency/await-unless-aborted.ts'
import { getErrorMessage, hasErrorCode } from '../base/errors.ts'
import { isGitUnauthorized } from '../server/upstream/git/git-failure.ts'
import { listGitAuthHeaders } from '../server/upstream/git/git-login.ts'
import type { GitCommandRunner } from '../server/upstream/git/git-session.ts'
import { findRepositories } from '../server/upstream/repository/copy-directory.ts'
import { guessGitSourceForRepository, listOriginRefs } from '../server/upstream/repository/origin-refs.ts'
import { type RepositoryAddress, tryParseRepositoryAddress } from '../terraform/protocol/repository-address.ts'
import { matchesRepositoryPatterns } from '../terraform/protocol/repository-patterns.ts'
import type { DoctorCheck } from './check.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'
import { openDoctorUpstreams } from './origins.ts'
import { suggestProxyRemedy } from './proxy.ts'

const LIMIT_MS = 15_000
const MADE_UP_NAME = 'terramirror-doctor'
const CONNECTION_ERRORS = ['UPSTREAM_UNREACHABLE', 'UPSTREAM_REFUSED', 'UPSTREAM_TIMEOUT', 'UPSTREAM_TLS'] as const

/** Lists the refs of one repository at each git host, as the mirror does. A failure is only a warning. */
export function createDoctorGitHostChecks(context: DoctorContext): DoctorCheck[] {
  const { config, isOffline } = context
  if (isOffline || config.mode === 'sealed' || config.parent !== undefined) return []
  return Object.keys(config.git).map((host) => ({
    name: `git host ${host}`,
    run: async (signal) => [await checkHost(host, context, AbortSignal.any([signal, AbortSignal.timeout(LIMIT_MS)]))],
  }))
}

async function checkHost(host: string, context: DoctorContext, signal: AbortSignal): Promise<DoctorFinding> {
  const report = createDoctorFindingFactory(`git host ${host}`)
  const { url: base = `https://${host}/` } = context.config.git[host] ?? {}
  const server = new URL(base).host
  const logins = listGitAuthHeaders(server, context.config.hosts[server]).length
  const address = await chooseRepository(host, context)
  const isMadeUp = address?.path.includes(MADE_UP_NAME)
  const skipped = report.skipped(
    'there is no repository to try: none is cached, and "include" has only patterns; warm one, and run doctor again',
  )
  if (address === undefined || (isMadeUp && logins === 0)) return skipped
  let denials = 0
  const list = (git: GitCommandRunner) =>
    listOriginRefs(git, address, { base, mayFollowRename: () => true }).catch((error: unknown) => {
      // Some hosts return 403 for a repository that does not exist, even to a valid token.
      const isForbidden = !isMadeUp && /error: 403/.test(getErrorMessage(error))
      if (isGitUnauthorized(error) || isForbidden) denials++
      throw error
    })
  let failure: string | undefined
  let isUnreachable = false
  let proxyRemedy: string | undefined
  try {
    await using upstreams = await openDoctorUpstreams(context)
    const source = guessGitSourceForRepository(address, base)
    await awaitUnlessAborted(upstreams.getGitFetcher(host).connect(source, signal, list), signal)
  } catch (error) {
    failure = signal.aborted ? 'the host did not respond in time' : getErrorMessage(error)
    isUnreachable = signal.aborted || hasErrorCode(error, ...CONNECTION_ERRORS)
    const directHost = context.config.git[host]?.address && server
    proxyRemedy = suggestProxyRemedy(error, context, directHost)
  }
  // Git tries each form of the login and then none, so a public repository is listed even with a rejected token.
  if (logins > 0 && denials >= logins) {
    const text = `it rejects the mirror's credentials${isMadeUp ? '' : ` for ${address.path}`}`
    return report.warning(text, `Replace them in hosts.${server}. Until then, private repositories are not updated.`)
  }
  const advice = proxyRemedy ?? `Check git.${host} and hosts.${server}.`
  if (isMadeUp) return isUnreachable ? report.warning(`the mirror cannot reach it: ${failure}`, advice) : skipped
  if (failure === undefined) return report.ok(`the mirror can read ${address.path}`)
  return report.warning(`the mirror cannot read ${address.path}: ${failure}`, advice)
}

/** One that `include` names, or else a cached one, or a made-up one: hosts check a token before the name. */
async function chooseRepository(host: string, { config }: DoctorContext): Promise<RepositoryAddress | undefined> {
  const settings = config.git[host] ?? { include: [] }
  const cached = await findRepositories(join(config.dataDir, 'git', host.replace(':', '_')))
  const madeUp = settings.include.map((pattern) => pattern.replace(/^\*\*$/, '*/*').replaceAll(/\*+/g, MADE_UP_NAME))
  return [...settings.include.filter((pattern) => !pattern.includes('*')), ...cached, ...madeUp]
    .flatMap((path) => tryParseRepositoryAddress(host, path) ?? [])
    .find((address) => matchesRepositoryPatterns(settings.include, address, config.git[host]))
}
