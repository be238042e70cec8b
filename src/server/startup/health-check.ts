import { readFile } from 'node:fs/promises'
import type { RequestOptions } from 'node:https'
import { sendHttp } from '../../base/net/http-transport.ts'
import { localAddress } from '../../config/address-kinds.ts'
import type { AdminAddress } from '../../config/admin-schema.ts'
import { readOwnCa } from '../../config/ca-files.ts'
import type { Config } from '../../config/schema.ts'

const LIMIT_MS = 3000

/**
 * Asks `/healthz` of the mirror that runs with this configuration on this machine, for `HEALTHCHECK` in the image.
 * Resolves to undefined if it is healthy and answers within three seconds, else to the problem.
 */
export async function findHealthProblem(config: Config): Promise<string | undefined> {
  const { host, port } = config.listen
  const address = localAddress(host)
  try {
    const listener = await locateOwnListener(config, { host, port })
    const response = await sendHttp({ ...listener, path: '/healthz' }, { signal: AbortSignal.timeout(LIMIT_MS) })
    const { statusCode: status } = response.destroy()
    return status === 200 ? undefined : `${address} port ${port} returned status ${status}`
  } catch (error) {
    const { code, message, path } = error as NodeJS.ErrnoException
    // Of the certificate file: the mirror was not asked yet.
    if (code === 'EACCES') return `cannot check: this user may not read ${path}; run this as the user of the mirror`
    // With `clientCaFile` this is the right answer, and it comes only after our own certificate.
    if (code === 'ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED') return undefined
    if (code === 'EPROTO') return `${address} port ${port} responds, but not with TLS`
    return `${address} port ${port} does not respond: ${code ?? message}`
  }
}

/**
 * How to reach a listener of this configuration. The server must have our own certificate, or one from our own CA, for any
 * name. Rejects if the certificate file cannot be read.
 */
export async function locateOwnListener(config: Config, address: AdminAddress): Promise<RequestOptions> {
  if ('socket' in address) return { socketPath: address.socket }
  const { tls } = config.listen
  const target = { host: localAddress(address.host), port: address.port }
  if (tls === 'off') return target
  const ca = await ('certFile' in tls ? readFile(tls.certFile) : readOwnCa(config))
  const isOurs = { ca, allowPartialTrustChain: true, checkServerIdentity: () => undefined }
  return { ...target, ...isOurs, protocol: 'https:', servername: 'localhost', minVersion: 'TLSv1.3' }
}
