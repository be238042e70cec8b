import { lstat, readFile, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { json } from 'node:stream/consumers'
import { z } from 'zod'
import { messageOf } from '../base/errors.ts'
import { errnoOf } from '../base/files/storage-error.ts'
import { sendHttp } from '../base/net/http-transport.ts'
import type { AdminAddress } from '../config/admin-schema.ts'
import { ADMIN_TOKEN_FILE } from '../server/startup/admin-token.ts'
import { locateOwnListener } from '../server/startup/health-check.ts'
import type { CheckContext } from './check-context.ts'
import { type Finding, type FindingsAbout, findingsAbout } from './finding.ts'
import { judgePort } from './public-listener.ts'

const WithReload = z.object({
  reload: z.object({ at: z.string(), error: z.string().nullable(), needsRestart: z.array(z.string()) }),
})

/** Whether the admin API accepts its token and nothing else, or could listen while the mirror is stopped. Adds the last reload. */
export async function checkAdmin(context: CheckContext, signal: AbortSignal): Promise<readonly Finding[]> {
  const about = findingsAbout('admin API')
  const { admin } = context.config
  if (admin === 'off') return [about.ok('admin is off')]
  if (context.otherUser !== undefined) return [about.closed(context.config.stateDir, context.otherUser)]
  const directory = 'socket' in admin.listen ? await judgeSocketDirectory(admin.listen.socket, about) : undefined
  if (directory !== undefined) return [directory]
  if ('port' in admin.listen && admin.listen.port === 0)
    return [about.ok('admin.listen.port is 0: the system chooses a free port')]
  if (!context.isRunning) return [await judgeFree(admin.listen, about)]
  return [await judgeRunning(context, admin.listen, about, signal)].flat()
}

async function judgeFree(listen: AdminAddress, about: FindingsAbout): Promise<Finding> {
  if ('port' in listen) return judgePort({ check: 'admin API', key: 'admin.listen', ...listen })
  return about.ok(`${listen.socket} is created when the mirror starts`)
}

async function judgeRunning(
  { config, env }: CheckContext,
  listen: AdminAddress,
  about: FindingsAbout,
  signal: AbortSignal,
): Promise<Finding | Finding[]> {
  const place = 'socket' in listen ? listen.socket : `${listen.host} port ${listen.port}`
  const configured = config.admin === 'off' ? undefined : config.admin.token
  const file = join(config.stateDir, ADMIN_TOKEN_FILE)
  const token = configured ?? (await readFile(file, 'utf8').catch(() => '')).trim()
  if (token === '') {
    return about.problem(
      `no token is configured, and ${file} cannot be read`,
      "Run this as the mirror's user, or set admin.token.",
    )
  }
  try {
    const target = { ...(await locateOwnListener(config, listen)), path: '/admin/api/v1/stats' }
    const request = async (headers = {}) => {
      const response = await sendHttp(target, { headers, signal })
      return { status: response.statusCode, body: await json(response).catch(() => undefined) }
    }
    const withoutToken = await request()
    const withToken = await request({ authorization: `Bearer ${token}` })
    if (withoutToken.status !== 401) {
      return about.problem(
        `${place} returns ${withoutToken.status} for a request without a token: it is not the admin API of a mirror`,
        'Stop the process that listens there, or set admin.listen.port.',
      )
    }
    if (withToken.status !== 401)
      return [about.ok(`it responds on ${place}, and only with the token`), ...judgeLastReload(withToken.body)]
    const source =
      configured === undefined
        ? file
        : env.TERRAMIRROR_ADMIN_TOKEN
          ? 'admin.token or TERRAMIRROR_ADMIN_TOKEN'
          : 'admin.token'
    return about.problem(
      `${place} does not accept the token of ${source}`,
      'The mirror runs with another token: look for a rejected reload in its log, restart it, or use that token.',
    )
  } catch (error) {
    const reason = errnoOf(error) ?? messageOf(error)
    return about.problem(
      `the mirror is running, but ${place} does not respond: ${reason}`,
      'If admin.listen has changed since the start, restart the mirror. Otherwise see its log.',
    )
  }
}

/** The mirror itself demands the same. */
async function judgeSocketDirectory(path: string, about: FindingsAbout): Promise<Finding | undefined> {
  const directory = dirname(path)
  const facts = await stat(directory).catch(() => undefined)
  if (facts !== undefined && (facts.mode & 0o022) !== 0) {
    return about.problem(
      `other users can write to ${directory}, the directory of admin.listen.socket`,
      `Use a subdirectory: ${join(directory, 'terramirror', 'admin.sock')}.`,
    )
  }
  const found = await lstat(path).catch(() => undefined)
  if (found === undefined || found.isSocket()) return undefined
  return about.problem(`${path} exists and is not a socket`, 'Move it away, or set admin.listen.socket.')
}

/** What the response of `/stats` says about the last reload. Nothing before the first one. */
function judgeLastReload(statistics: unknown): Finding[] {
  const about = findingsAbout('reload')
  const reload = WithReload.safeParse(statistics).data?.reload
  if (reload === undefined) return []
  const { at, error, needsRestart } = reload
  const result =
    error === null
      ? about.ok(`the mirror reloaded its configuration at ${at}`)
      : about.problem(
          `the mirror rejected its configuration at ${at}, and still uses the previous tokens and policies: ${error}`,
          'Correct that, then send SIGHUP or restart the mirror.',
        )
  if (needsRestart.length === 0) return [result]
  return [result, about.warning(`changes to ${needsRestart.join(', ')} are not in effect yet`, 'Restart the mirror.')]
}
