import { BlockList, isIP } from 'node:net'
import { MirrorError } from '../errors.ts'
import { formatBasicAuthHeader, percentDecode, stripUrlLogin } from './basic-auth.ts'
import { getUnbracketedHostname, getUrlHostAndPort, type HostPort } from './host-port.ts'
import { isLocalhostName } from './loopback.ts'
import { parseSocksProxy, type SocksProxy } from './socks.ts'

/** Proxies from the environment or the configuration. The URLs may contain credentials. */
export interface ProxySettings {
  readonly httpsProxy?: string
  readonly httpProxy?: string
  /** Comma or space separated: `corp.example`, `.corp.example`, `host:8443`, `10.1.2.3`, `10.0.0.0/8`, `*`. */
  readonly noProxy: string
}

/** An http or https proxy. Its credentials are separate from its URL, so that errors and logs cannot show them. */
export interface HttpProxy {
  readonly kind: 'http'
  readonly url: URL
  readonly authority: HostPort
  /** Value of `Proxy-Authorization`. */
  readonly authorization: string | undefined
}

export type OutboundProxy = HttpProxy | SocksProxy

export interface ProxySelector {
  find(url: URL): OutboundProxy | undefined
}

/**
 * Reads proxy settings. Loopback addresses never use a proxy.
 * @throws MirrorError `CONFIGURATION` if a URL does not name an http, https or socks5 proxy
 */
export function createProxySelector(settings: ProxySettings | undefined): ProxySelector {
  if (settings === undefined) return { find: () => undefined }
  const https = parseProxy(settings.httpsProxy)
  const http = parseProxy(settings.httpProxy)
  const bypasses = createBypass(settings.noProxy)
  return {
    find(url) {
      const proxy = url.protocol === 'http:' ? http : https
      return proxy === undefined || bypasses(url) ? undefined : proxy
    },
  }
}

function parseProxy(text: string | undefined): OutboundProxy | undefined {
  if (text === undefined || text === '') return undefined
  const url = URL.parse(text.includes('://') ? text : `http://${text}`)
  const socks = url === null ? undefined : parseSocksProxy(url)
  if (socks !== undefined) return socks
  if (url === null || !['http:', 'https:'].includes(url.protocol)) {
    const message = 'The proxy is not a URL of the form http://[user:password@]host:port or socks5://…'
    throw new MirrorError('CONFIGURATION', message, { key: 'upstream.proxy' })
  }
  const login = { user: percentDecode(url.username), password: percentDecode(url.password) }
  const authorization = login.user === '' ? undefined : formatBasicAuthHeader(login)
  return { kind: 'http', url: stripUrlLogin(url), authority: getUrlHostAndPort(url), authorization }
}

type Bypass = (url: URL) => boolean

function createBypass(noProxy: string): Bypass {
  const rules = noProxy
    .toLowerCase()
    .split(/[\s,]+/)
    .filter((entry) => entry !== '')
    .map(parseBypassRule)
  return (url) => isLocalhostName(getUnbracketedHostname(url)) || rules.some((rule) => rule(url))
}

function parseBypassRule(entry: string): Bypass {
  if (entry === '*') return () => true
  const [network = '', prefix] = entry.split('/')
  if (prefix !== undefined) return createNetworkRule(network, Number(prefix))
  if (isIP(entry) !== 0) return createNetworkRule(entry, isIP(entry) === 4 ? 32 : 128)
  const [, host = '', port] = /^(.*?)(?::(\d+))?$/.exec(entry) ?? []
  const name = host.replace(/^\[|\]$/g, '')
  const matchesHost = isIP(name) === 0 ? createSuffixRule(name) : createNetworkRule(name, isIP(name) === 4 ? 32 : 128)
  return (url) => matchesHost(url) && (port === undefined || getUrlHostAndPort(url).endsWith(`:${port}`))
}

function createSuffixRule(name: string): Bypass {
  const suffix = name.replace(/^\*?\.?/, '')
  return (url) => suffix !== '' && (url.hostname === suffix || url.hostname.endsWith(`.${suffix}`))
}

function createNetworkRule(network: string, prefix: number): Bypass {
  const version = isIP(network)
  // As in other tools, an invalid entry matches nothing.
  if (version === 0 || !Number.isInteger(prefix) || prefix < 0 || prefix > (version === 4 ? 32 : 128))
    return () => false
  const list = new BlockList()
  list.addSubnet(network, prefix, version === 4 ? 'ipv4' : 'ipv6')
  return (url) => {
    const host = getUnbracketedHostname(url)
    return isIP(host) !== 0 && list.check(host, isIP(host) === 4 ? 'ipv4' : 'ipv6')
  }
}
