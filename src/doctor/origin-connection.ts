import { X509Certificate } from 'node:crypto'
import { lookup } from 'node:dns/promises'
import { request } from 'node:http'
import { isIP, type Socket } from 'node:net'
import { checkServerIdentity, connect as connectTls, type TLSSocket } from 'node:tls'
import { getErrorMessage } from '../base/errors.ts'
import { getErrnoCode } from '../base/files/storage-error.ts'
import { createProxySelector, type OutboundProxy, type ProxySelector } from '../base/net/proxy.ts'
import { readConfiguredCaFiles } from '../config/ca-files.ts'
import type { OriginConfig } from '../config/schema.ts'
import { findBlockedAddressError } from '../server/upstream/address-guard.ts'
import { createSsrfSafeDialer, type TcpDialer } from '../server/upstream/git/dial.ts'
import { createTlsTrustStore, type TlsTrustStore } from '../server/upstream/tls-trust-store.ts'
import { lacksSecureRenegotiation } from '../server/upstream/upstream-errors.ts'
import type { Hostname } from '../terraform/protocol/hostname.ts'
import { splitHostnameAndPort } from '../terraform/protocol/hostname.ts'
import type { DoctorContext } from './doctor-context.ts'
import { toFileFinding } from './files.ts'
import { createDoctorFindingFactory, type DoctorFinding, type DoctorFindingFactory } from './finding.ts'

/** `date` is the time on the origin's clock, in milliseconds since 1970. */
export interface DoctorOriginConnectionResult {
  readonly finding: DoctorFinding
  readonly isOpen: boolean
  readonly date: number | undefined
}

/** An origin that is configured by its exact host name, not by a wildcard. */
export interface DoctorExactHostOrigin {
  readonly hostname: Hostname
  readonly settings: OriginConfig
}

/** Tests DNS, address, proxy and TLS in the order in which the mirror connects, and reports the first failure. */
export async function diagnoseOriginConnection(
  origin: DoctorExactHostOrigin,
  context: DoctorContext,
  signal: AbortSignal,
): Promise<DoctorOriginConnectionResult> {
  const { hostname } = origin
  const report = createDoctorFindingFactory(`origin ${hostname}: connection`)
  const failed = (finding: DoctorFinding): DoctorOriginConnectionResult => ({ finding, isOpen: false, date: undefined })
  const url = new URL(`https://${hostname}/`)
  const proxy = origin.settings.address === undefined ? selectProxies(context).find(url) : undefined
  const dnsProblem = proxy === undefined ? await findDnsProblem(origin, report) : undefined
  if (dnsProblem !== undefined) return failed(dnsProblem)
  const { config } = context
  const pem = await readConfiguredCaFiles(config).catch(getErrorMessage)
  if (typeof pem === 'string') return failed(toFileFinding(pem, context, report))
  const sections = [origin.settings, config.hosts[hostname], config.upstream]
  const ca = sections.flatMap((section) => pem.get(section?.caFile ?? '') ?? [])
  const roots = createTlsTrustStore(ca, new Map(), config.upstream.allowLegacyTls)
  let socket: Socket
  try {
    socket = await createOriginDial(origin, context, roots)(url)
  } catch (error) {
    return failed(describeConnectError(error, origin, proxy, report))
  }
  const via = proxy === undefined ? '' : ` through the proxy ${proxy.url.host}`
  const secured = await handshake(socket, { hostname, roots, signal })
  if ('fault' in secured) return failed(describeTlsError(secured, hostname, report))
  const date = await readDate(secured.socket, hostname, context, signal)
  return { finding: report.ok(`reached${via}, and its certificate is trusted`), isOpen: true, date }
}

function selectProxies({ config: { upstream } }: DoctorContext): ProxySelector {
  const { proxy, noProxy = '' } = upstream
  return createProxySelector(proxy && proxy !== 'off' ? { httpsProxy: proxy, httpProxy: proxy, noProxy } : undefined)
}

function createOriginDial(
  { hostname, settings }: DoctorExactHostOrigin,
  context: DoctorContext,
  roots: TlsTrustStore,
): TcpDialer {
  const colon = settings.address?.lastIndexOf(':') ?? 0
  const address = settings.address && {
    host: settings.address.slice(0, colon).replace(/^\[(.*)\]$/, '$1'),
    port: Number(settings.address.slice(colon + 1)),
  }
  return createSsrfSafeDialer({
    hostname,
    address: address || undefined,
    allowPrivateAddresses: settings.allowPrivateAddresses,
    proxies: selectProxies(context),
    roots,
    connectTimeoutMs: context.config.upstream.connectTimeout,
  })
}

async function findDnsProblem(
  { hostname, settings }: DoctorExactHostOrigin,
  report: DoctorFindingFactory,
): Promise<DoctorFinding | undefined> {
  if (settings.address !== undefined) return undefined
  const { host } = splitHostnameAndPort(hostname)
  try {
    for (const { address } of await lookup(host, { all: true })) {
      const denial = findBlockedAddressError(host, address, settings.allowPrivateAddresses)
      if (denial === undefined) continue
      const remedy =
        'If that is intended, set allowPrivateAddresses or address for this origin. Otherwise correct the DNS record.'
      return report.problem(`the mirror refuses to connect: ${denial.reason}`, remedy)
    }
    return undefined
  } catch (error) {
    const remedy =
      'Check the spelling in origins, and the DNS server of this machine (in a container: its /etc/resolv.conf); if only a proxy has Internet access, set upstream.proxy.'
    return report.problem(`the name ${host} cannot be resolved: ${getErrnoCode(error) ?? 'unknown failure'}`, remedy)
  }
}

function describeConnectError(
  error: unknown,
  { hostname, settings }: DoctorExactHostOrigin,
  proxy: OutboundProxy | undefined,
  report: DoctorFindingFactory,
): DoctorFinding {
  const reason = getErrnoCode(error) ?? getErrorMessage(error)
  const status = /^Proxy response \((\d+)\)/.exec(reason)?.[1]
  if (proxy !== undefined && status === '407') {
    return report.problem(
      `the proxy ${proxy.url.host} requires different credentials (407)`,
      'Set user and password in upstream.proxy: http://user:password@host:port.',
    )
  }
  if (proxy !== undefined && status !== undefined) {
    return report.problem(
      `the proxy ${proxy.url.host} refuses a connection to ${hostname} (${status})`,
      `Allow ${hostname}:443 on the proxy, or add the host to upstream.noProxy.`,
    )
  }
  if (proxy !== undefined) {
    return report.problem(
      `not reached through the proxy ${proxy.url.host}: ${reason}`,
      'Check upstream.proxy (or the environment variable HTTPS_PROXY) and that the proxy is running.',
    )
  }
  const at = settings.address === undefined ? hostname : `address ${settings.address}`
  const remedy =
    settings.address === undefined
      ? 'Check the firewall, and whether a proxy is needed (upstream.proxy).'
      : `Check origins["${hostname}"].address, and that the registry runs there.`
  return report.problem(`${at} does not accept a connection: ${reason}`, remedy)
}

type HandshakeResult =
  | { readonly socket: TLSSocket }
  | { readonly fault: string; readonly issuer: string | undefined; readonly reason: string }

async function handshake(
  socket: Socket,
  { hostname, roots, signal }: { hostname: Hostname; roots: TlsTrustStore; signal: AbortSignal },
): Promise<HandshakeResult> {
  const { host } = splitHostnameAndPort(hostname)
  const secureContext = roots.find(`${host}:443`)
  const { promise, resolve } = Promise.withResolvers<HandshakeResult>()
  const secure = connectTls({
    socket,
    servername: isIP(host) ? '' : host,
    rejectUnauthorized: false,
    secureContext,
  })
  signal.addEventListener('abort', () => secure.destroy(new Error('no TLS handshake in time')), { once: true })
  secure.once('secureConnect', () => {
    const peer = secure.getPeerCertificate()
    const identity = checkServerIdentity(host, peer)
    const code = secure.authorizationError as unknown as string | undefined
    if (!secure.authorized || identity !== undefined) {
      const issuer = new X509Certificate(peer.raw).issuer.replaceAll('\n', ', ')
      resolve({ fault: String(code ?? 'ERR_TLS_CERT_ALTNAME_INVALID'), issuer, reason: identity?.message ?? '' })
      secure.destroy()
    } else resolve({ socket: secure })
  })
  secure.once('error', (error: NodeJS.ErrnoException) => {
    resolve({ fault: error.code ?? 'error', issuer: undefined, reason: error.message })
  })
  return promise
}

function describeTlsError(
  { fault, issuer, reason }: Exclude<HandshakeResult, { socket: TLSSocket }>,
  hostname: Hostname,
  report: DoctorFindingFactory,
): DoctorFinding {
  if (lacksSecureRenegotiation(reason)) {
    const text = 'the server, or a firewall in between, does not support secure renegotiation (RFC 5746)'
    return report.problem(text, 'Have it upgraded, or set upstream.allowLegacyTls.')
  }
  if (issuer === undefined) {
    return report.problem(
      `no TLS connection: ${fault === 'error' ? reason : fault}`,
      'Check that the server speaks TLS, and that no firewall closes the connection.',
    )
  }
  if (fault === 'CERT_HAS_EXPIRED' || fault === 'CERT_NOT_YET_VALID') {
    return report.problem(
      `its certificate is not valid now (${fault})`,
      'Check the clock of this machine. If it is right, the registry must renew its certificate.',
    )
  }
  if (fault === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    return report.problem(
      `its certificate is for other names: ${reason}`,
      `Check that ${hostname} is the right host, and its address.`,
    )
  }
  const text = `its certificate was issued by ${issuer}, which this machine does not trust (${fault})`
  const remedy = `If that is your TLS-inspecting proxy, set upstream.caFile to its CA. If it is the registry's own CA, set origins["${hostname}"].caFile.`
  return report.problem(text, remedy)
}

/**
 * Reads the origin's clock from any response. Some caches keep its `Date` and others renew it, so that clock shows
 * either `Date` plus `Age`, or `Date`. The one that is nearer to our time counts.
 */
async function readDate(
  socket: TLSSocket,
  hostname: Hostname,
  { now }: DoctorContext,
  signal: AbortSignal,
): Promise<number | undefined> {
  const { promise, resolve } = Promise.withResolvers<number | undefined>()
  const head = request(
    {
      createConnection: () => socket,
      method: 'HEAD',
      path: '/.well-known/terraform.json',
      headers: { host: hostname },
      signal,
    },
    ({ headersDistinct: { date, age } }) => {
      const stated = Date.parse(date?.[0] ?? '')
      const ageMs = 1_000 * (Number(age?.[0]) || 0)
      const isKept = now().getTime() - stated > ageMs / 2
      resolve(Number.isNaN(stated) ? undefined : stated + (isKept ? ageMs : 0))
    },
  )
  head.on('error', () => resolve(undefined))
  head.end()
  return promise.finally(() => socket.destroy())
}
