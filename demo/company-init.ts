import { once } from 'node:events'
import { connect } from 'node:tls'
import type { InProcessTestMirror } from '../test/fixtures/mirror-fixture.ts'
import { COMPANY_MODULES, COMPANY_PROVIDERS, type CompanyCaller, IN_HOUSE_HOST, REGISTRY_HOST } from './company.ts'
import { MINIMUM_AGE_DAYS } from './company-configuration.ts'
import { getCallerPlatform } from './company-releases.ts'

/** The credentials of a caller. */
export interface CompanyCredentials {
  readonly headers: { readonly authorization: string }
}

/** Sends the requests of one `init`, without providers that were still too new that many days ago. */
export async function simulateInit(
  mirror: InProcessTestMirror,
  caller: CompanyCaller,
  age: number,
  credentials: CompanyCredentials,
): Promise<void> {
  const installs = Object.entries(caller.uses).map(async ([name, version]) => {
    const address = name.includes('.') ? name : `${REGISTRY_HOST}/${name}`
    if (name in COMPANY_MODULES) return await installModule(mirror, address, version, credentials)
    // The mirror signs in-house providers by the real clock, so it cannot serve them in the past.
    if (name.startsWith(IN_HOUSE_HOST) && age > 0) return
    if ((COMPANY_PROVIDERS[name]?.ages[version] ?? 0) - age < MINIMUM_AGE_DAYS) return
    const path = await locateProvider(mirror, { address, version, platform: getCallerPlatform(caller) }, credentials)
    if (path === undefined) throw new Error(`the mirror does not offer ${address} ${version}`)
    await download(mirror, path, credentials.headers.authorization)
  })
  await Promise.all(installs)
}

/**
 * Sends the requests that precede the download of a provider, and returns the path of its archive. Like a real client,
 * it gives up after an error, and never requests a version that is not listed.
 */
export async function locateProvider(
  mirror: InProcessTestMirror,
  { address, version, platform }: { address: string; version: string; platform: string },
  credentials: CompanyCredentials,
): Promise<string | undefined> {
  const list = await mirror.index(address, credentials)
  if (list.status !== 200 || !(version in list.json().versions)) return undefined
  const metadata = await mirror.version(address, version, credentials)
  const url = metadata.status === 200 && metadata.json().archives[platform]?.url
  return url ? new URL(url, `${mirror.url}providers/${address}/`).pathname : undefined
}

async function installModule(
  mirror: InProcessTestMirror,
  address: string,
  version: string,
  credentials: CompanyCredentials,
): Promise<void> {
  await mirror.request(`/v1/modules/${address}/versions`, credentials)
  const path = `/v1/modules/${address}/${version}/download`
  const { headers } = await mirror.request(path, credentials)
  if (headers['x-terraform-get'] === undefined) throw new Error(`the mirror does not offer ${address} ${version}`)
  const location = new URL(String(headers['x-terraform-get']), new URL(path, mirror.url))
  await download(mirror, location.pathname, credentials.headers.authorization)
}

/** Discards the response in one reused buffer. An HTTP client would allocate gigabytes, which takes much longer. */
async function download({ url, caPem }: InProcessTestMirror, path: string, authorization: string): Promise<void> {
  const { host, port } = new URL(url)
  const buffer = Buffer.alloc(16_384)
  let start = ''
  const callback = (length: number): boolean => {
    start ||= buffer.toString('latin1', 0, length)
    return true
  }
  const options = {
    host: '127.0.0.1',
    port: Number(port),
    ca: caPem,
    ecdhCurve: 'X25519',
    onread: { buffer, callback },
  }
  const socket = connect(options).resume()
  socket.write(`GET ${path} HTTP/1.1\r\nHost: ${host}\r\nAuthorization: ${authorization}\r\nConnection: close\r\n\r\n`)
  await once(socket, 'close', { signal: AbortSignal.timeout(300_000) })
  if (!start.startsWith('HTTP/1.1 200')) throw new Error(`the mirror did not serve ${path}: ${start}`)
}
