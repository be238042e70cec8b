/**
 * A normalized host that always has its port: `registry.acme.example:443`. Credentials, proxies and rate limits are
 * keyed by it.
 */
export type HostPort = string

/** The host and port that a URL connects to. */
export function getUrlHostAndPort(url: URL): HostPort {
  return `${url.hostname}:${url.port || (url.protocol === 'http:' ? '80' : '443')}`
}

/** Normalizes a configured `host[:port]`. The default port is 443, so a name alone never covers plain http. */
export function parseHostPort(host: string): HostPort {
  const url = URL.parse(`https://${host}/`)
  return url === null ? host.toLowerCase() : getUrlHostAndPort(url)
}

/** The host of a URL without the brackets of an IPv6 literal. */
export function getUnbracketedHostname(url: URL): string {
  return url.hostname.replace(/^\[|\]$/g, '')
}
