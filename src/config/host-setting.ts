import { isIP } from 'node:net'
import { hasErrorCode } from '../base/errors.ts'
import { getUnbracketedHostname } from '../base/net/host-port.ts'
import { parseHostname } from '../terraform/protocol/hostname.ts'

/** A normalized host from the configuration, or why it is invalid. */
export type HostParseResult = { readonly host: string } | { readonly problem: string }

/** Parses `name[:port]`, ignoring a trailing dot or slash. */
export function parseRegistryHost(written: string): HostParseResult {
  const text = stripTrailingDotAndSlash(written)
  if (text.includes('://')) return { problem: 'write the host alone, without https://' }
  try {
    return { host: parseHostname(text) }
  } catch (error) {
    if (!hasErrorCode(error, 'HOSTILE_INPUT')) throw error
    return { problem: `not a host name: ${error.fields.reason}` }
  }
}

/** Parses a host that metadata may link to: `name[:port]`, or an IP address (`10.1.2.3:8443`, `[::1]`). */
export function parseHostOrIp(written: string): HostParseResult {
  const text = written.replace(/\/$/, '')
  const url = /^[\d.:[\]a-f]+$/i.test(text) ? URL.parse(`https://${text}/`) : null
  const isAddress = url !== null && isIP(getUnbracketedHostname(url)) !== 0
  return isAddress ? { host: url.host } : parseRegistryHost(text)
}

/** `registry.acme.example.:8443/` is `registry.acme.example:8443`: the dot says that the name is complete. */
function stripTrailingDotAndSlash(text: string): string {
  return text.replace(/\/$/, '').replace(/\.(:\d{1,5})?$/, '$1')
}

/** Like `parseRegistryHost`, but also accepts `*.domain`. */
export function parseRegistryHostPattern(text: string): HostParseResult {
  return text.startsWith('*.') ? parseWildcard(text) : parseRegistryHost(text)
}

/** Like `parseHostOrIp`, but also accepts `*.domain`. */
export function parseHostOrIpPattern(text: string): HostParseResult {
  return text.startsWith('*.') ? parseWildcard(text) : parseHostOrIp(text)
}

/** `*.domain` stands for every host below the domain, on the default port. */
function parseWildcard(text: string): HostParseResult {
  const domain = parseRegistryHost(text.slice(2))
  if ('problem' in domain) return domain
  if (domain.host.includes(':')) return { problem: 'a pattern such as *.corp.example takes no port' }
  return { host: `*.${domain.host}` }
}
