import type { Socket } from 'node:net'
import type { SecureContext } from 'node:tls'
import { buildConnector, type Dispatcher, Pool, ProxyAgent } from 'undici'
import { getUnbracketedHostname } from '../../../base/net/host-port.ts'
import type { HttpProxy } from '../../../base/net/proxy.ts'
import { connectThroughSocks, type SocksProxy } from '../../../base/net/socks.ts'
import { createConnector } from './connector.ts'
import { sharedDnsLookup } from './dns-lookup.ts'
import { withLenientHeaderParsing } from './lenient-responses.ts'

export interface ProxyDispatcherOptions<Proxy> {
  readonly proxy: Proxy
  readonly connections: number
  /** In bytes, for all headers of a response. */
  readonly maxHeaderSize: number
  readonly timeoutMs: number
  /** Trusted roots for the server behind the proxy. */
  readonly secureContext: SecureContext
}

export interface HttpProxyDispatcherOptions extends ProxyDispatcherOptions<HttpProxy> {
  /** Trusted roots for the proxy itself, if its URL is https. */
  readonly proxySecureContext: SecureContext
}

/** Creates the dispatcher for one server behind a proxy: CONNECT for https, absolute URLs for http. */
export function createHttpProxyDispatcher(options: HttpProxyDispatcherOptions): Dispatcher {
  const { proxy, connections, maxHeaderSize, timeoutMs, secureContext, proxySecureContext } = options
  const proxyTls = { allowH2: false, timeout: timeoutMs, lookup: sharedDnsLookup, secureContext: proxySecureContext }
  return new ProxyAgent({
    uri: proxy.url.href,
    ...(proxy.authorization !== undefined && { token: proxy.authorization }),
    connections,
    allowH2: false,
    requestTls: { allowH2: false, timeout: timeoutMs, secureContext },
    proxyTls,
    // Limits the wait for a proxy that never responds to a CONNECT.
    clientFactory: (origin) =>
      new Pool(origin, { connect: withProxyInErrors(proxy.url, createConnector(proxyTls)), headersTimeout: timeoutMs }),
    factory: (origin, poolOptions) => {
      const connect = withLenientHeaderParsing((poolOptions as { connect: buildConnector.connector }).connect)
      return new Pool(origin, { ...poolOptions, connections, maxHeaderSize, connect })
    },
  })
}

/** Creates the dispatcher for one server behind a SOCKS proxy. */
export function createSocksProxyDispatcher(url: URL, options: ProxyDispatcherOptions<SocksProxy>): Dispatcher {
  const { proxy, connections, maxHeaderSize, timeoutMs, secureContext } = options
  const startTls = buildConnector({ allowH2: false, timeout: timeoutMs, secureContext })
  const port = Number(url.port || (url.protocol === 'http:' ? 80 : 443))
  const connect: buildConnector.connector = (target, callback) => {
    connectThroughSocks(proxy, { host: getUnbracketedHostname(url), port }, timeoutMs).then(
      (socket) =>
        url.protocol === 'http:' ? callback(null, socket) : startTls({ ...target, httpSocket: socket }, callback),
      (error: Error) => callback(error, null),
    )
  }
  return new Pool(url, { connections, allowH2: false, maxHeaderSize, connect: withLenientHeaderParsing(connect) })
}

/** Wraps a proxy's connector, so that a connection error names the proxy and the settings that select it. */
function withProxyInErrors({ host }: URL, connect: buildConnector.connector): buildConnector.connector {
  return (target, callback) =>
    connect(target, (...[error, socket]: [Error, null] | [null, Socket]) => {
      if (error === null) return callback(null, socket)
      const { code, syscall, message } = error as NodeJS.ErrnoException
      if (syscall === undefined && !(error instanceof AggregateError)) return callback(error, null)
      const source = 'see upstream.proxy, then HTTPS_PROXY, then HTTP_PROXY, which also applies to https'
      const text = `the proxy ${host} does not accept connections: ${message || code} (${source})`
      callback(Object.assign(new Error(text), { code }), null)
    })
}
