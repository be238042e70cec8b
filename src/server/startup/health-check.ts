import { readFile } from 'node:fs/promises'
import { request as httpRequest } from 'node:http'
import { request as httpsRequest, type RequestOptions } from 'node:https'
import { join } from 'node:path'
import { localAddress } from '../../config/address-kinds.ts'
import type { Config } from '../../config/schema.ts'

const LIMIT_MS = 3000

/**
 * Asks `/healthz` of the mirror that runs with this configuration on this machine, for `HEALTHCHECK` in the image.
 * Resolves to undefined if it is healthy and answers within three seconds, else to the problem.
 */
export async function findHealthProblem(config: Config): Promise<string | undefined> {
  const { host, port, tls } = config.listen
  const address = localAddress(host)
  const target = { host: address, port, path: '/healthz', agent: false, signal: AbortSignal.timeout(LIMIT_MS) }
  try {
    const status =
      tls === 'off' ? await ask(httpRequest, target) : await ask(httpsRequest, await trustOurs(config, target))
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
 * Options for a request to a listener of this configuration. The server must have our own certificate, or one from our own
 * authority, for any name. Rejects if the certificate file cannot be read.
 */
export async function trustOurs(config: Config, target: RequestOptions): Promise<RequestOptions> {
  const { tls } = config.listen
  const ca = await (typeof tls === 'object' && 'certFile' in tls ? readFile(tls.certFile) : readAuthority(config))
  const isOurs = { ca, allowPartialTrustChain: true, checkServerIdentity: () => undefined }
  return { ...target, ...isOurs, servername: 'localhost', minVersion: 'TLSv1.3' }
}

/** For other users than the mirror's, `stateDir` is closed: they have a copy. */
async function readAuthority({ stateDir, dataDir }: Config): Promise<Buffer> {
  try {
    return await readFile(join(stateDir, 'tls', 'ca.pem'))
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EACCES') throw error
    return readFile(join(dataDir, 'trust', 'ca.pem'))
  }
}

function ask(send: typeof httpsRequest, target: RequestOptions): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    const request = send(target, (response) => {
      resolve(response.statusCode)
      response.destroy()
    })
    request.on('error', reject)
    request.end()
  })
}
