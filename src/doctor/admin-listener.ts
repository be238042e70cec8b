import { lstat, readFile, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { json } from 'node:stream/consumers'
import { listProblems, type OperatorProblem, ProblemStatistics } from '../admin-api/problems.ts'
import { getErrorMessage } from '../base/errors.ts'
import { getErrnoCode } from '../base/files/storage-error.ts'
import { sendHttpRequest } from '../base/net/http-transport.ts'
import type { AdminListenAddress } from '../config/admin-schema.ts'
import { ADMIN_TOKEN_FILE } from '../server/startup/admin-token.ts'
import { getLocalListenerRequestOptions } from '../server/startup/health-check.ts'
import { DIAGNOSTIC_REQUEST_HEADER } from '../terraform/protocol/diagnostic-request.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding, type DoctorFindingFactory } from './finding.ts'
import { diagnosePortAvailable } from './public-listener.ts'

/**
 * Checks that the admin API requires and accepts its token, and reports what the mirror says about itself. If the
 * mirror is stopped, checks that the admin API could listen.
 */
export async function diagnoseAdminListener(
  context: DoctorContext,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> {
  const report = createDoctorFindingFactory('admin API')
  const { admin } = context.config
  if (admin === 'off') return [report.ok('admin is off')]
  if (context.otherUser !== undefined) return [report.inaccessible(context.config.stateDir, context.otherUser)]
  const directory = 'socket' in admin.listen ? await checkSocketDirectory(admin.listen.socket, report) : undefined
  if (directory !== undefined) return [directory]
  if ('port' in admin.listen && admin.listen.port === 0)
    return [report.ok('admin.listen.port is 0: the system chooses a free port')]
  if (!context.isRunning) return [await checkWhileStopped(admin.listen, report)]
  return [await checkWhileRunning(context, admin.listen, report, signal)].flat()
}

async function checkWhileStopped(listen: AdminListenAddress, report: DoctorFindingFactory): Promise<DoctorFinding> {
  if ('port' in listen) return diagnosePortAvailable({ check: 'admin API', key: 'admin.listen', ...listen })
  return report.ok(`${listen.socket} is created when the mirror starts`)
}

async function checkWhileRunning(
  { config, env }: DoctorContext,
  listen: AdminListenAddress,
  report: DoctorFindingFactory,
  signal: AbortSignal,
): Promise<DoctorFinding | DoctorFinding[]> {
  const location = 'socket' in listen ? listen.socket : `${listen.host} port ${listen.port}`
  const configured = config.admin === 'off' ? undefined : config.admin.token
  const file = join(config.stateDir, ADMIN_TOKEN_FILE)
  const token = configured ?? (await readFile(file, 'utf8').catch(() => '')).trim()
  if (token === '') {
    return report.problem(
      `no token is configured, and ${file} cannot be read`,
      "Run this as the mirror's user, or set admin.token.",
    )
  }
  try {
    const target = { ...(await getLocalListenerRequestOptions(config, listen)), path: '/admin/api/v1/stats' }
    const request = async (headers = {}) => {
      const response = await sendHttpRequest(target, { headers, signal })
      return { status: response.statusCode, body: await json(response).catch(() => undefined) }
    }
    const withoutToken = await request({ [DIAGNOSTIC_REQUEST_HEADER]: '1' })
    const withToken = await request({ authorization: `Bearer ${token}` })
    if (withoutToken.status !== 401) {
      return report.problem(
        `${location} returns ${withoutToken.status} for a request without a token: it is not the admin API of a mirror`,
        'Stop the process that listens there, or set admin.listen.port.',
      )
    }
    if (withToken.status !== 401) {
      const responds = report.ok(`it responds on ${location}, and only with the token`)
      return [responds, ...checkStatistics(withToken.body)]
    }
    const setting = env.TERRAMIRROR_ADMIN_TOKEN ? 'admin.token or TERRAMIRROR_ADMIN_TOKEN' : 'admin.token'
    const source = configured === undefined ? file : setting
    return report.problem(
      `${location} does not accept the token of ${source}`,
      'The mirror runs with another token: look for a rejected reload in its log, restart it, or use that token.',
    )
  } catch (error) {
    const reason = getErrnoCode(error) ?? getErrorMessage(error)
    return report.problem(
      `the mirror is running, but ${location} does not respond: ${reason}`,
      'If admin.listen has changed since the start, restart the mirror. Otherwise see its log.',
    )
  }
}

/** Applies the same requirements as the mirror. */
async function checkSocketDirectory(path: string, report: DoctorFindingFactory): Promise<DoctorFinding | undefined> {
  const directory = dirname(path)
  const stats = await stat(directory).catch(() => undefined)
  if (stats !== undefined && (stats.mode & 0o022) !== 0) {
    return report.problem(
      `other users can write to ${directory}, the directory of admin.listen.socket`,
      `Use a subdirectory: ${join(directory, 'terramirror', 'admin.sock')}.`,
    )
  }
  const found = await lstat(path).catch(() => undefined)
  if (found === undefined || found.isSocket()) return undefined
  return report.problem(`${path} exists and is not a socket`, 'Move it away, or set admin.listen.socket.')
}

/** Reports what the `/stats` response says about the last reload and the cache. The bucket has a check of its own. */
function checkStatistics(body: unknown): DoctorFinding[] {
  const statistics = ProblemStatistics.safeParse(body).data ?? {}
  const problems = listProblems(statistics).filter(({ source }) => source !== 'bucketError')
  const findings = problems.map(toFinding)
  if (statistics.reload?.error !== null) return findings
  const reloaded = `the mirror reloaded its configuration at ${statistics.reload.at}`
  return [createDoctorFindingFactory('reload').ok(reloaded), ...findings]
}

/** Only a rejected configuration fails `doctor`, because the mirror might not start with it. */
function toFinding({ source, severity, title, cause, remedy }: OperatorProblem): DoctorFinding {
  const report = createDoctorFindingFactory(source === 'reload' ? 'reload' : 'cache')
  const text = cause === undefined ? title : `${title}: ${cause}`
  return source === 'reload' && severity === 'bad' ? report.problem(text, remedy) : report.warning(text, remedy)
}
