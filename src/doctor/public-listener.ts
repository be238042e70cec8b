import { createServer } from 'node:net'
import { getErrnoCode } from '../base/files/storage-error.ts'
import { toBindAddress, toLocalConnectAddress } from '../config/address-schemas.ts'
import type { Config } from '../config/schema.ts'
import { findLocalHealthzProblem } from '../server/startup/health-check.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'
import { isMirrorHealthzResponse } from './mirror-probe.ts'
import { sendDoctorProbeRequest } from './probe-request.ts'

/** Checks that the mirror responds on its port or, if it is stopped, that it could listen there. */
export async function diagnosePublicListener(
  context: DoctorContext,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> {
  const { config, isRunning, otherUser } = context
  const report = createDoctorFindingFactory('listener')
  const { host, port } = config.listen
  if (port === 0) return [report.ok('listen.port is 0: the system chooses a free port')]
  if (otherUser !== undefined) return [await checkWithoutFileAccess(config, otherUser, signal)]
  if (!isRunning) return [await diagnosePortAvailable({ check: 'listener', key: 'listen', host, port })]
  const problem = await findLocalHealthzProblem(config)
  if (problem === undefined) return [report.ok(`the mirror responds on ${host} port ${port}`)]
  const remedy =
    'If "serve" got --port or --set, pass those settings here with --set. If the configuration has changed since the start, restart the mirror. Otherwise see its log.'
  return [report.problem(`the mirror is running, but ${problem}`, remedy)]
}

/** Without access to the mirror's files, only the response shows whether the server is a mirror. */
async function checkWithoutFileAccess(
  { listen }: Config,
  otherUser: string,
  signal: AbortSignal,
): Promise<DoctorFinding> {
  const report = createDoctorFindingFactory('listener')
  const location = `${listen.host} port ${listen.port}`
  const address = toLocalConnectAddress(listen.host)
  const host = address.includes(':') ? `[${address}]` : address
  const url = new URL(`${listen.tls === 'off' ? 'http' : 'https'}://${host}:${listen.port}/healthz`)
  const response = await sendDoctorProbeRequest(url, {}, signal).catch(() => undefined)
  if (response !== undefined && isMirrorHealthzResponse(response)) return report.ok(`a mirror responds on ${location}`)
  return report.skipped(`cannot tell whether the mirror responds on ${location}; run as ${otherUser}`)
}

export interface ListenPortToCheck {
  readonly check: string
  /** The setting that configures the port. */
  readonly key: 'listen' | 'admin.listen' | 'transparent.listen'
  readonly host: string
  readonly port: number
}

/** Binds the port briefly. */
export async function diagnosePortAvailable({ check, key, host, port }: ListenPortToCheck): Promise<DoctorFinding> {
  const report = createDoctorFindingFactory(check)
  const error = await tryToListen(host, port)
  if (error === undefined) return report.ok(`${host} port ${port} is free`)
  const failure = `cannot listen on ${host} port ${port}`
  const isTransparent = key === 'transparent.listen'
  switch (getErrnoCode(error)) {
    case 'EADDRINUSE':
      return report.problem(
        `${failure}: another process listens there, and it is not the mirror of this data directory`,
        `Stop it, or set ${key}.${isTransparent ? 'host' : 'port'}.`,
      )
    case 'EACCES':
      return report.problem(
        `${failure}: this user may not use that port`,
        `${isTransparent ? `Set the sysctl net.ipv4.ip_unprivileged_port_start to ${port}` : 'Use a port from 1024 up'}, or run this as the mirror's user.`,
      )
    case 'EADDRNOTAVAIL':
      return report.problem(`${failure}: this machine has no such address`, `Set ${key}.host.`)
    default:
      return report.problem(`${failure}: ${error.message}`, `Set ${key}.host and ${key}.port.`)
  }
}

function tryToListen(host: string, port: number): Promise<Error | undefined> {
  const { promise, resolve } = Promise.withResolvers<Error | undefined>()
  const server = createServer()
  server.once('error', resolve)
  server.listen({ host: toBindAddress(host), port }, () => server.close(() => resolve(undefined)))
  return promise
}
