import { createServer } from 'node:net'
import { errnoOf } from '../base/files/storage-error.ts'
import { bindAddress, localAddress } from '../config/address-kinds.ts'
import type { Config } from '../config/schema.ts'
import { findHealthProblem } from '../server/startup/health-check.ts'
import type { CheckContext } from './check-context.ts'
import { isHealthy } from './client-view.ts'
import { type Finding, findingsAbout } from './finding.ts'
import { requestMirror } from './mirror-request.ts'

/** Whether the mirror responds on its port, or, while it does not run, could listen there. */
export async function checkListener(context: CheckContext, signal: AbortSignal): Promise<readonly Finding[]> {
  const { config, isRunning, otherUser } = context
  const about = findingsAbout('listener')
  const { host, port } = config.listen
  if (port === 0) return [about.ok('listen.port is 0: the system chooses a free port')]
  if (otherUser !== undefined) return [await judgeFromOutside(config, otherUser, signal)]
  if (!isRunning) return [await judgePort({ check: 'listener', key: 'listen', host, port })]
  const problem = await findHealthProblem(config)
  if (problem === undefined) return [about.ok(`the mirror responds on ${host} port ${port}`)]
  const remedy = 'If the configuration has changed since the start, restart the mirror. Otherwise see its log.'
  return [about.problem(`the mirror is running, but ${problem}`, remedy)]
}

/** Without the files of the mirror, only its response shows whether it is one. */
async function judgeFromOutside({ listen }: Config, otherUser: string, signal: AbortSignal): Promise<Finding> {
  const about = findingsAbout('listener')
  const place = `${listen.host} port ${listen.port}`
  const address = localAddress(listen.host)
  const host = address.includes(':') ? `[${address}]` : address
  const url = new URL(`${listen.tls === 'off' ? 'http' : 'https'}://${host}:${listen.port}/healthz`)
  const response = await requestMirror(url, {}, signal).catch(() => undefined)
  if (response !== undefined && isHealthy(response)) return about.ok(`a mirror responds on ${place}`)
  return about.skipped(`cannot tell whether the mirror responds on ${place}; run as ${otherUser}`)
}

export interface WantedPort {
  readonly check: string
  /** The key of the configuration that names it. */
  readonly key: 'listen' | 'admin.listen'
  readonly host: string
  readonly port: number
}

/** Tries whether one could listen there, for a moment. */
export async function judgePort({ check, key, host, port }: WantedPort): Promise<Finding> {
  const about = findingsAbout(check)
  const error = await tryToListen(host, port)
  if (error === undefined) return about.ok(`${host} port ${port} is free`)
  const place = `cannot listen on ${host} port ${port}`
  switch (errnoOf(error)) {
    case 'EADDRINUSE':
      return about.problem(
        `${place}: another process listens there, and it is not the mirror of this data directory`,
        `Stop it, or set ${key}.port.`,
      )
    case 'EACCES':
      return about.problem(
        `${place}: this user may not use that port`,
        `Use a port from 1024 up, or run this as the mirror's user.`,
      )
    case 'EADDRNOTAVAIL':
      return about.problem(`${place}: this machine has no such address`, `Set ${key}.host.`)
    default:
      return about.problem(`${place}: ${error.message}`, `Set ${key}.host and ${key}.port.`)
  }
}

function tryToListen(host: string, port: number): Promise<Error | undefined> {
  const { promise, resolve } = Promise.withResolvers<Error | undefined>()
  const server = createServer()
  server.once('error', resolve)
  server.listen({ host: bindAddress(host), port }, () => server.close(() => resolve(undefined)))
  return promise
}
