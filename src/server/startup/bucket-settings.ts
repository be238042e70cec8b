import { statSync } from 'node:fs'
import { isIPv6, type Socket } from 'node:net'
import { settledWithin } from '../../base/concurrency/deadline.ts'
import { nextPoll } from '../../base/concurrency/next-poll.ts'
import { tryOrUndefined } from '../../base/errors.ts'
import { decodeText, isUnfinishedFile, readSettingFile } from '../../base/files/text-file.ts'
import { createProxySelector } from '../../base/net/proxy.ts'
import type { Config } from '../../config/schema.ts'
import type { SharedBucketConfig } from '../../config/shared-schema.ts'
import { CONFIG_POLL_MS } from '../../config/watch.ts'
import type { BucketSettings } from '../store/bucket/open-bucket.ts'
import { createSsrfSafeDialer } from '../upstream/git/dial.ts'
import { createTlsTrustStore } from '../upstream/http/tls-trust-store.ts'

/** Firewalls drop packets without a response, so a direct connection gets only this head start on the proxy. */
const HEAD_START_MS = 300

/**
 * The bucket of a fleet, with the CAs and the proxy that lead to it. With `shutdown`, new connections follow
 * changes of the CA files until it fires, because a reload does not apply `shared`.
 * @throws MirrorError `CONFIGURATION`
 */
export async function loadBucketSettings(
  shared: SharedBucketConfig,
  { proxy, noProxy = '', caFile, connectTimeout, allowLegacyTls }: Config['upstream'],
  env: NodeJS.ProcessEnv,
  shutdown?: AbortSignal,
): Promise<BucketSettings> {
  const hasProxy = proxy !== undefined && proxy !== 'off' && shared.useProxy !== 'never'
  const proxies = createProxySelector(hasProxy ? { httpsProxy: proxy, noProxy } : undefined)
  const awsCaFile = shared.azure === undefined ? env.AWS_CA_BUNDLE : undefined
  const readAll = async () => [
    ...(await readCa('shared.caFile', shared.caFile)),
    ...(await readCa('AWS_CA_BUNDLE', awsCaFile)),
    ...(await readCa('upstream.caFile', hasProxy ? caFile : undefined)),
  ]
  let ca = await readAll()
  let roots = createTlsTrustStore(ca, new Map(), allowLegacyTls)
  const watch = async (signal: AbortSignal) => {
    while (await nextPoll(signal, CONFIG_POLL_MS)) {
      const next = await readAll().catch(() => ca)
      if (next.join() === ca.join() || next.some((pem) => isUnfinishedFile(pem) || !pem.includes('CERTIFICATE')))
        continue
      ca = next
      roots = createTlsTrustStore(ca, new Map(), allowLegacyTls)
    }
  }
  const isPipe = (file = '') => tryOrUndefined(() => statSync(file).isFIFO())
  if (shutdown && ca.length > 0 && ![shared.caFile, awsCaFile, caFile].some(isPipe)) void watch(shutdown)
  const dial = (host: string, port: number): Promise<Socket> | undefined => {
    const url = new URL(`https://${isIPv6(host) ? `[${host}]` : host}:${port}`)
    if (proxies.find(url) === undefined) return undefined
    const options = { hostname: url.host, address: undefined, allowPrivateAddresses: true, roots }
    const through = (selector: typeof proxies) => () =>
      createSsrfSafeDialer({ ...options, proxies: selector, connectTimeoutMs: connectTimeout })(url)
    const proxied = () =>
      through(proxies)().catch((error: Error) => {
        throw new Error(`no connection to ${url.host} through the proxy: ${error.message}`)
      })
    return shared.useProxy === 'always'
      ? proxied()
      : dialWithProxyFallback(through(createProxySelector(undefined)), proxied)
  }
  return { ...shared, env, network: { dial, trust: () => roots.find('') } }
}

/**
 * Tries `fallback` too if `preferred` fails or is slow. The first connection wins.
 * @throws the error of `fallback`
 */
export async function dialWithProxyFallback(
  preferred: () => Promise<Socket>,
  fallback: () => Promise<Socket>,
): Promise<Socket> {
  const first = preferred()
  const early = (await settledWithin(first, HEAD_START_MS)) && (await first.catch(() => undefined))
  if (early) return early
  const second = fallback()
  const winner = await Promise.any([first, second]).catch(() => second)
  for (const attempt of [first, second]) attempt.then((socket) => socket === winner || socket.destroy()).catch(() => {})
  return winner
}

async function readCa(key: string, file: string | undefined): Promise<string[]> {
  return file ? [decodeText(await readSettingFile(file, key))] : []
}
