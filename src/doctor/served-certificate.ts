import { X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import { connect } from 'node:tls'
import { readCertificates } from '../base/tls/certificate-files.ts'
import { toLocalConnectAddress } from '../config/address-schemas.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

/** Checks that the running mirror serves the certificate in its certificate file. */
export async function diagnoseServedCertificate(
  context: DoctorContext,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> {
  const report = createDoctorFindingFactory('served certificate')
  const { listen, stateDir } = context.config
  const { tls, host, port } = listen
  if (tls === 'off') return [report.skipped('listen.tls is off')]
  if (context.otherUser !== undefined) return [report.inaccessible(stateDir, context.otherUser)]
  if (!context.isRunning || port === 0) return [report.skipped('the mirror is not running, or its port is not known')]
  const file = 'certFile' in tls ? tls.certFile : join(stateDir, 'tls', 'server.pem')
  const [own] = await readCertificates(file)
  const served = await readServed(toLocalConnectAddress(host), port, signal)
  if (typeof served === 'string') {
    return [
      report.problem(`${host} port ${port} has no certificate: ${served}`, 'See the result of the listener check.'),
    ]
  }
  if (own !== undefined && served.raw.equals(own.raw)) return [report.ok(`the mirror uses ${file}`)]
  const text = `${host} port ${port} uses a different certificate from ${file}: one that is valid until ${served.validTo}`
  const remedy =
    'The mirror reads new files within seconds if key and certificate match. Otherwise see its log, or restart it.'
  return [report.problem(text, remedy)]
}

/** The certificate that a server presents, or the reason why there is none. */
function readServed(host: string, port: number, signal: AbortSignal): Promise<X509Certificate | string> {
  const { promise, resolve } = Promise.withResolvers<X509Certificate | string>()
  // The certificate is only compared, so it need not be trusted.
  const socket = connect({ host, port, servername: 'localhost', rejectUnauthorized: false })
  const stop = () => socket.destroy(new Error('no response in time'))
  signal.addEventListener('abort', stop, { once: true })
  socket.once('secureConnect', () => {
    const { raw } = socket.getPeerCertificate()
    resolve(raw === undefined ? 'no certificate was received' : new X509Certificate(raw))
    socket.destroy()
  })
  socket.once('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message))
  return promise.finally(() => signal.removeEventListener('abort', stop))
}
