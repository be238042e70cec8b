import { hash, X509Certificate } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { AtomicWriteDirectory } from '../../base/files/atomic-write-directory.ts'
import {
  getTrustDirectory,
  openServerCertificateSource,
  type ServerCertificateSource,
} from '../../base/tls/server-certificate-source.ts'
import { CA_CERTIFICATE_FILE } from '../../base/tls/stored-ca.ts'
import type { TransparentConfig } from '../../config/transparent-schema.ts'
import { isPublicGitHost } from '../../terraform/protocol/repository-address.ts'
import type { PublicAppParts } from '../http/public-app.ts'
import { createPublicRequestHandler, type PublicRequestHandlerParts } from '../http/public-request-handler.ts'
import { createRequestFastPath } from '../http/request-fast-path.ts'
import { findMaliciousRequestTargetError } from '../http/request-listener.ts'
import type { RequestLogAndMetricsRecorder } from '../http/requests/request-recorder.ts'
import { HotResponseCache } from '../http/responses/hot-response-cache.ts'
import { createTransparentApp } from '../http/transparent-app.ts'
import { createTlsHandshakeErrorLogger } from '../listener/handshake-log.ts'
import { type HttpListener, openHttpListener } from '../listener/listener.ts'
import type { AssembledMirror } from './assemble-mirror.ts'

/** Jobs send the tokens of the real hosts here. */
const DROPPED_HEADERS = ['authorization', 'cookie', 'x-forwarded-host']

interface TransparentServerOptions extends TransparentConfig {
  readonly appParts: PublicAppParts
  readonly handlerParts: Pick<PublicRequestHandlerParts, 'authenticator' | 'proxies' | 'maxRequests'> & {
    readonly recorder: RequestLogAndMetricsRecorder
  }
  readonly maxConnections: number
}

/**
 * Serves `transparent.hosts` under their real names. The caller closes the result.
 * @throws MirrorError `CONFIGURATION`, `STORAGE_FULL`, `STORAGE_FAILED`
 */
export async function openTransparentServer(
  mirror: AssembledMirror,
  options: TransparentServerOptions,
): Promise<HttpListener> {
  const { config, metrics, log } = mirror
  const { hosts, listen, appParts, handlerParts, maxConnections } = options
  for (const host of hosts.filter((each) => Object.hasOwn(config.git, each) || isPublicGitHost(each))) {
    const effect = "a job that clones its own branch there gets the mirror's older copy, and pushes and the API fail"
    log.warn({ host }, `transparent.hosts has the git host ${host}: ${effect}; remove it if jobs need any of those`)
  }
  await using opened = new AsyncDisposableStack()
  const identity = opened.use(await openIdentity(mirror, options))
  if (identity !== undefined)
    metrics.onRead(() => metrics.instance.setCertificateExpiry('transparent', identity.certificatePem()))
  // The main listener's cache has responses that this listener must not serve.
  const responseCache = new HotResponseCache(handlerParts.recorder, appParts.instanceId)
  const app = createTransparentApp({ ...appParts, responseCache, hosts, gitHosts: () => config.git })
  const handle = createPublicRequestHandler(app, {
    ...handlerParts,
    publicUrl: undefined,
    denialApp: undefined,
    socketFastPath: undefined,
    requestFastPath: createRequestFastPath(responseCache),
    findRejection: ({ url = '' }: IncomingMessage) => findMaliciousRequestTargetError(url),
  })
  const listener = await openHttpListener({
    address: listen,
    key: 'transparent.listen',
    identity,
    maxConnections,
    handle(incoming, outgoing) {
      for (const name of DROPPED_HEADERS) delete incoming.headers[name]
      handle(incoming, outgoing)
    },
    onHandshakeFailure: createTlsHandshakeErrorLogger(log, 'the certificate of transparent.hosts'),
  })
  const resources = opened.move()
  return { port: listener.port, close: (graceMs) => listener.close(graceMs).finally(() => resources.disposeAsync()) }
}

/** These names get a CA of their own, because laptops trust the mirror's CA, and that never loses a name. */
async function openIdentity(
  { config, log }: AssembledMirror,
  { hosts, listen }: TransparentConfig,
): Promise<ServerCertificateSource | undefined> {
  const [dataDir, stateDir] = [join(config.dataDir, 'transparent'), join(config.stateDir, 'transparent')]
  const toPublic = (path: string) => new AtomicWriteDirectory(path, { mode: 0o755, content: 'the CA for clients is' })
  if (listen.tls === 'auto') await toPublic(dataDir).prepare(/^trust$/)
  const options = { tls: listen.tls, listenHost: listen.host, onlyNames: hosts, dataDir, stateDir, log }
  const identity = await openServerCertificateSource(options)
  const directories = [getTrustDirectory({ dataDir }), config.clientConfigDir ?? []].flat().map(toPublic)
  const copyCa = async (pem = identity?.caPem?.()): Promise<void> => {
    if (pem === undefined) return
    for (const directory of directories)
      for (const name of [CA_CERTIFICATE_FILE, getHashedName(pem)]) await directory.write(name, pem, 0o644)
  }
  await copyCa().catch(async (error: unknown) => {
    await identity?.[Symbol.asyncDispose]()
    throw error
  })
  identity?.onChange(() => void copyCa().catch((err: unknown) => log.error({ err }, 'could not copy the renewed CA')))
  return identity
}

/** The only name under which OpenSSL finds our CA in `SSL_CERT_DIR`. It hashes the subject's DER, in lowercase. */
function getHashedName(pem: string): string {
  const der = (tag: number, ...parts: Buffer[]) =>
    Buffer.from([tag, Buffer.concat(parts).length, ...Buffer.concat(parts)])
  const commonName = Buffer.from(new X509Certificate(pem).subject.replace('CN=', '').toLowerCase())
  const subject = der(0x31, der(0x30, der(0x06, Buffer.from([0x55, 4, 3])), der(0x0c, commonName)))
  return `${hash('sha1', subject, 'buffer').subarray(0, 4).reverse().toString('hex')}.0`
}
