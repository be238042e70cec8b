import { getUnbracketedHostname } from './host-port.ts'

/** True for an address that only this machine reaches. An IPv6 address has no brackets. */
export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^127(?:\.\d{1,3}){3}$/.test(host)
}

/** Also true for a name below `localhost`, which most resolvers map to this machine, but not all. */
export function isLocalhostName(host: string): boolean {
  return isLoopback(host) || host.endsWith('.localhost')
}

export function isLoopbackUrl(url: URL): boolean {
  return isLoopback(getUnbracketedHostname(url))
}
