import type { z } from 'zod'
import { getUrlHostAndPort, parseHostPort } from '../base/net/host-port.ts'
import { findClientByDefaultRegistry } from '../terraform/protocol/default-registry.ts'
import type { Hostname } from '../terraform/protocol/hostname.ts'
import type { hostCredentialsSchema, originConfigSchema } from './origin-schema.ts'
import type { ReportConfigProblem } from './schema-path.ts'

interface Sections {
  readonly origins: Record<string, z.output<ReturnType<typeof originConfigSchema>>>
  readonly hosts: Record<string, z.output<ReturnType<typeof hostCredentialsSchema>>>
}

/** Reports each `origins.HOST.url` that cannot work, or would expose credentials. */
export function validateOriginUrls({ origins, hosts }: Sections, report: ReportConfigProblem): void {
  for (const [host, { url, token, allowHttp }] of Object.entries(origins)) {
    if (url === undefined) continue
    const reject = (message: string) => report(['origins', host, 'url'], message)
    if (host.startsWith('*.')) reject('applies to one host, not to a pattern; list each registry by its name')
    if (/[?#]/.test(url)) reject('cannot have a query or fragment, even an empty one; remove the ? or #')
    const isUnspecified = ['0.0.0.0', '[::]'].includes(new URL(url).hostname)
    if (isUnspecified) reject('this address is only for listening; use localhost for a registry on this machine')
    const isPublic = findClientByDefaultRegistry(host as Hostname) !== undefined
    if (isPublic && token !== undefined) {
      const risk = "anyone can publish a module that points to that server's private files"
      reject(`cannot be combined with token for a public registry, because ${risk}; use services instead of url`)
      continue
    }
    if (url.startsWith('https:') || allowHttp) continue
    const advice = 'use https, or set allowHttp: true at this origin'
    if (token !== undefined) reject(`the token would be sent unencrypted; ${advice}`)
    else if (hasLogin(hosts, new URL(url))) reject(`its credentials in hosts would be sent unencrypted; ${advice}`)
  }
}

function hasLogin(hosts: Sections['hosts'], url: URL): boolean {
  return Object.entries(hosts)
    .filter(([host]) => parseHostPort(host) === getUrlHostAndPort(url))
    .some(([, { token, basic }]) => (token ?? basic) !== undefined)
}
