import { Agent, type Dispatcher, Pool } from 'undici'
import { getUnbracketedHostname, getUrlHostAndPort, parseHostPort } from '../../../base/net/host-port.ts'
import type { ProxySelector } from '../../../base/net/proxy.ts'
import { createSsrfSafeConnector } from './connector.ts'
import { withLenientHeaderParsing } from './lenient-responses.ts'
import { createHttpProxyDispatcher, createSocksProxyDispatcher } from './proxy-dispatcher.ts'
import type { TlsTrustStore } from './tls-trust-store.ts'

/** Clients accept far more than the usual 16 kB. */
const maxHeaderSize = 1_000_000

export interface OriginConnectionPoolOptions {
  /** The origin's `host[:port]`. */
  readonly hostname: string
  readonly address: { readonly host: string; readonly port: number } | undefined
  readonly allowPrivateAddresses: boolean
  /** As in `OriginClientOptions`. */
  readonly allowedSite?: string
  readonly proxies: ProxySelector
  readonly roots: TlsTrustStore
  readonly connectTimeoutMs: number
  /** Connections to each host. */
  readonly connections: number
}

/** Metadata requests have their own connections, so that they never wait for long downloads. */
export interface OriginConnectionPools {
  readonly metadata: Dispatcher
  readonly archives: Dispatcher
}

/**
 * Creates agents with a pool of connections for each host: guarded, or through a proxy. The origin's own host never
 * uses a proxy if its address is configured. The caller destroys the agents.
 */
export function createOriginConnectionPools(options: OriginConnectionPoolOptions): OriginConnectionPools {
  const create = () =>
    new Agent({ allowH2: false, factory: (origin) => createHostDispatcher(new URL(origin), options) })
  return { metadata: create(), archives: create() }
}

function createHostDispatcher(url: URL, options: OriginConnectionPoolOptions): Dispatcher {
  const { roots, connections, connectTimeoutMs: timeoutMs } = options
  const authority = getUrlHostAndPort(url)
  const secureContext = roots.find(authority)
  const address = authority === parseHostPort(options.hostname) ? options.address : undefined
  const proxy = address === undefined ? options.proxies.find(url) : undefined
  if (proxy?.kind === 'socks5') {
    return createSocksProxyDispatcher(url, { proxy, connections, maxHeaderSize, timeoutMs, secureContext })
  }
  if (proxy !== undefined) {
    const proxySecureContext = roots.find(proxy.authority)
    return createHttpProxyDispatcher({
      proxy,
      connections,
      maxHeaderSize,
      timeoutMs,
      secureContext,
      proxySecureContext,
    })
  }
  const allowPrivateAddresses = options.allowPrivateAddresses || url.origin === options.allowedSite
  const hostname = getUnbracketedHostname(url)
  const connect = createSsrfSafeConnector({ hostname, timeoutMs, allowPrivateAddresses, secureContext, address })
  return new Pool(url, { connections, allowH2: false, maxHeaderSize, connect: withLenientHeaderParsing(connect) })
}
