import type { RequestOptions } from 'node:https'
import { readTextFile } from '../../base/files/text-file.ts'
import { sendHttpRequest } from '../../base/net/http-transport.ts'
import { toLocalConnectAddress } from '../../config/address-schemas.ts'
import type { AdminListenAddress } from '../../config/admin-schema.ts'
import { readMirrorPrivateCa } from '../../config/ca-files.ts'
import type { Config } from '../../config/schema.ts'

const TIMEOUT_MS = 3000

/**
 * Requests `/healthz` from the local mirror with this configuration, for the image's `HEALTHCHECK`. Returns the
 * problem, or undefined if the mirror is healthy and responds within three seconds.
 */
export async function findLocalHealthzProblem(config: Config): Promise<string | undefined> {
  const { host, port } = config.listen
  const address = toLocalConnectAddress(host)
  try {
    const listener = await getLocalListenerRequestOptions(config, { host, port })
    const response = await sendHttpRequest(
      { ...listener, path: '/healthz' },
      { signal: AbortSignal.timeout(TIMEOUT_MS) },
    )
    const { statusCode: status } = response.destroy()
    if (status === 400 && config.listen.tls === 'off')
      return `${address} port ${port} returned status 400; it may expect https, but listen.tls is off in this configuration`
    return status === 200 ? undefined : `${address} port ${port} returned status ${status}`
  } catch (error) {
    const { code, message, path } = error as NodeJS.ErrnoException
    // The certificate file is unreadable, so no request was sent.
    if (path !== undefined) {
      if (code === 'EACCES') return `cannot check: this user may not read ${path}; run this as the user of the mirror`
      return `the certificate ${path} cannot be read (${code})`
    }
    // This is expected with `clientCaFile`, and it happens only after the server has presented our own certificate.
    if (code === 'ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED') return undefined
    if (code === 'EPROTO') return `${address} port ${port} responds, but not with TLS`
    return `${address} port ${port} does not respond: ${code ?? message}`
  }
}

/**
 * The options for a request to a listener of this configuration. The server must present our own certificate, or one
 * from our own CA, for any name. Rejects if the certificate file cannot be read.
 */
export async function getLocalListenerRequestOptions(
  config: Config,
  address: AdminListenAddress,
): Promise<RequestOptions> {
  if ('socket' in address) return { socketPath: address.socket }
  const { tls } = config.listen
  const target = { host: toLocalConnectAddress(address.host), port: address.port }
  if (tls === 'off') return target
  const ca = await ('certFile' in tls ? readTextFile(tls.certFile) : readMirrorPrivateCa(config))
  const isOurs = { ca, allowPartialTrustChain: true, checkServerIdentity: () => undefined }
  return { ...target, ...isOurs, protocol: 'https:', servername: 'localhost', minVersion: 'TLSv1.3' }
}
