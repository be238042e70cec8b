import type { Socket } from 'node:net'
import { type BasicAuthLogin, findUrlLogin, stripUrlLogin } from './basic-auth.ts'
import { getUnbracketedHostname } from './host-port.ts'

const DEFAULT_PORT = '1080'

/** A SOCKS 5 proxy. As with Go programs, the proxy resolves host names. */
export interface SocksProxy {
  readonly kind: 'socks5'
  /** With its port, and without the login. */
  readonly url: URL
  readonly login: BasicAuthLogin | undefined
}

/** Reads `socks5://[user:password@]host[:port]`, also with `socks5h`. Undefined for other schemes. */
export function parseSocksProxy(url: URL): SocksProxy | undefined {
  if (!/^socks5h?:$/.test(url.protocol)) return undefined
  const plain = stripUrlLogin(url)
  plain.port ||= DEFAULT_PORT
  return { kind: 'socks5', url: plain, login: findUrlLogin(url) }
}

/** Opens a TCP connection to a host through a proxy. The package is loaded at the first use. */
export async function connectThroughSocks(
  { url, login }: SocksProxy,
  destination: { readonly host: string; readonly port: number },
  timeoutMs: number,
): Promise<Socket> {
  const { SocksClient } = await import('socks')
  const connecting = SocksClient.createConnection({
    command: 'connect',
    proxy: {
      host: getUnbracketedHostname(url),
      port: Number(url.port),
      type: 5,
      ...(login && { userId: login.user, password: login.password }),
    },
    destination,
    timeout: timeoutMs,
  })
  try {
    return (await connecting).socket
  } catch (error) {
    // The package adds the login to its errors, and the log shows everything in an error.
    const { message, code } = error as NodeJS.ErrnoException
    throw Object.assign(new Error(`the proxy ${url.host}: ${message}`), { code })
  }
}
