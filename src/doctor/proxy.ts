import { connect } from 'node:net'
import { getErrnoCode } from '../base/files/storage-error.ts'
import { LONG_ADDRESS_ATTEMPT_MS } from '../base/net/address-attempts.ts'
import { getUnbracketedHostname } from '../base/net/host-port.ts'
import { createProxySelector } from '../base/net/proxy.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

/** Checks that the upstream proxy accepts connections. Each origin's check reports whether the proxy allows it. */
export async function diagnoseUpstreamProxy(
  { config, isOffline }: DoctorContext,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> {
  const report = createDoctorFindingFactory('proxy')
  const { proxy: text } = config.upstream
  if (text === undefined || text === 'off') return [report.ok('none: origins are reached directly')]
  // The public registry stands for all hosts that are not loopback.
  const proxy = createProxySelector({ httpsProxy: text, noProxy: '' }).find(new URL('https://registry.terraform.io/'))
  if (config.mode === 'sealed') return [report.skipped('the mirror is sealed and contacts no origin')]
  if (proxy === undefined || isOffline) return [report.skipped('no origin is contacted (--offline)')]
  const { url } = proxy
  const port = Number(url.port || (url.protocol === 'https:' ? 443 : 80))
  const error = await tryToConnect(getUnbracketedHostname(url), port, signal)
  if (error === undefined) return [report.ok(`${url.host} accepts connections`)]
  const fault = `${url.host} does not accept a connection: ${getErrnoCode(error) ?? error.message}`
  return [
    report.problem(
      fault,
      'Check upstream.proxy (or the environment variable HTTPS_PROXY), and that the proxy is running.',
    ),
  ]
}

function tryToConnect(host: string, port: number, signal: AbortSignal): Promise<Error | undefined> {
  const { promise, resolve } = Promise.withResolvers<Error | undefined>()
  const socket = connect({ host, port, signal, autoSelectFamilyAttemptTimeout: LONG_ADDRESS_ATTEMPT_MS }, () =>
    resolve(undefined),
  )
  socket.once('error', resolve)
  return promise.finally(() => socket.destroy())
}
