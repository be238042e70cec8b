import { isIP } from 'node:net'
import { z } from 'zod'
import { isNetworkMirrorUrl } from '../terraform/protocol/client-configuration.ts'
import type { HostParseResult } from './host-setting.ts'
import { falseAsOffSchema, nullAsEmptySchema } from './value-schemas.ts'

/* The hosts, addresses and URLs of the configuration, as zod schemas. */

/** A host, which is normalized. */
export function hostSchema(parse: (text: string) => HostParseResult) {
  return z
    .string()
    .transform((text, context) => {
      const parsed = parse(text)
      if ('host' in parsed) return parsed.host
      context.addIssue({ code: 'custom', message: parsed.problem })
      return z.NEVER
    })
    .meta({ kind: 'host' })
}

/** A map whose keys are hosts. Two forms of the same host are an error. */
export function hostMapSchema<Value extends z.ZodType>(parse: (text: string) => HostParseResult, value: Value) {
  const schema = z.record(hostSchema(parse), nullAsEmptySchema(value))
  return z.preprocess((input, context) => {
    const seen = new Map<string, string>()
    for (const key of Object.keys(Object(input ?? {}))) {
      const parsed = parse(key)
      if (!('host' in parsed)) continue
      const other = seen.get(parsed.host)
      const message = `the same host as ${other}; name it once`
      if (other !== undefined) context.addIssue({ code: 'custom', path: [key], message })
      seen.set(parsed.host, key)
    }
    return input ?? {}
  }, schema)
}

/** A name or address to listen on; an IPv6 address without its brackets. */
export function listenHostSchema() {
  const error = 'expected a host name or an IP address, without a port'
  return z
    .string({ error })
    .transform((text) => text.replace(/^\[(.*)\]$/, '$1'))
    .refine((text) => isIP(text) !== 0 || isLookupName(text), { error })
    .transform((host) => (isIP(host) === 0 ? host.toLowerCase() : host))
    .meta({ kind: 'host or address' })
}

/** An IP address, or a network such as `10.0.0.0/8`. */
export function ipOrCidrSchema() {
  const error = 'expected an IP address, or a network such as 10.0.0.0/8'
  const isNetwork = (text: string): boolean => {
    const [, address = '', bits = '0'] = /^([^/%]+)(?:\/(\d{1,3}))?$/.exec(text) ?? []
    return isIP(address) !== 0 && Number(bits) <= (isIP(address) === 4 ? 32 : 128)
  }
  return z.string({ error }).refine(isNetwork, { error }).meta({ kind: 'address or network' })
}

/** A name or address that a certificate can carry. */
export function certificateNameSchema() {
  const error = 'expected a host name, *.domain or an IP address'
  return z
    .string({ error })
    .refine((text) => isIP(text) !== 0 || isDnsName(text.replace(/^\*\./, '')), { error })
    .meta({ kind: 'host or address' })
}

function isDnsName(text: string): boolean {
  return text.length <= 253 && text.split('.').every((label) => /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/i.test(label))
}

/** Names of containers have underscores too. */
function isLookupName(text: string): boolean {
  return isDnsName(text.replaceAll('_', '-'))
}

/** Where to connect: a name or address, and a port. */
export function hostAndPortSchema() {
  const error = "expected 'host:port'"
  return z
    .string({ error })
    .refine(
      (text) => {
        const [, ipv6, name = '', port = ''] = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(text) ?? []
        if (Number(port) < 1 || Number(port) > 65_535) return false
        return ipv6 === undefined ? isLookupName(name) : isIP(ipv6) === 6
      },
      { error },
    )
    .meta({ kind: '`host:port`' })
}

/** A URL that others are resolved against: it gets the slash at its end that RFC 3986 resolution needs. */
export function baseUrlSchema(schemes: readonly string[]) {
  const error = `expected an absolute ${schemes.map((scheme) => scheme.slice(0, -1)).join(' or ')} URL`
  return z
    .string({ error })
    .transform((text, context) => {
      const url = URL.parse(text)
      if (url === null || !schemes.includes(url.protocol) || url.username || url.password || url.search || url.hash) {
        context.addIssue({ code: 'custom', message: `${error} without user, query and fragment` })
        return z.NEVER
      }
      // A URL's host may contain quotes and dollar signs, which would break the generated client configurations.
      if (!/^[\w.:[\]-]+$/.test(url.host)) {
        context.addIssue({ code: 'custom', message: `${error} whose host is a name or an address` })
        return z.NEVER
      }
      return url.pathname.endsWith('/') ? url.href : `${url.href}/`
    })
    .meta({ kind: 'URL' })
}

/** The address of the mirror itself, without the `providers/` of its network mirror. */
export function mirrorUrlSchema() {
  const error = 'it ends with providers/, which is appended automatically; give the address of the mirror itself'
  return baseUrlSchema(['https:']).refine((url) => !isNetworkMirrorUrl(url), { error })
}

/** `off` overrides a proxy from the environment. */
export function proxySettingSchema() {
  const error = 'expected an http, https or socks5 URL, with user and password if the proxy requires them, or off'
  return falseAsOffSchema(z.string({ error }).refine((text) => text === 'off' || isProxyUrl(text), { error })).meta({
    kind: 'URL or `off`',
  })
}

/** True for a URL that names an http, https or socks5 proxy: scheme and host, user-info if any, and nothing more. */
export function isProxyUrl(text: string): boolean {
  const url = URL.parse(text)
  return (
    url !== null &&
    /^(?:https?|socks5h?):$/.test(url.protocol) &&
    /^\/?$/.test(url.pathname) &&
    !url.search &&
    url.host !== ''
  )
}

/** Where this machine reaches its own listener. `::` also accepts IPv4, and many containers have no `::1`. */
export function toLocalConnectAddress(listenHost: string): string {
  return listenHost === '0.0.0.0' || listenHost === '::' ? '127.0.0.1' : listenHost
}

/** The `host` for `server.listen`. Without one, Node.js listens on `::`, or on `0.0.0.0` if the kernel has no IPv6. */
export function toBindAddress(listenHost: string): string | undefined {
  return listenHost === '::' ? undefined : listenHost
}
