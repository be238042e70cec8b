import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import type { UpstreamRequestContext } from '../provider-upstream.ts'
import type { ServiceDiscoveryClient } from './discovery.ts'

/** How long the first discovery of an origin may take before its result is guessed. */
const GUESS_AFTER_MS = 250

/**
 * Calls `send` with the URL of the origin's provider service. If the very first discovery is slow, it speculatively
 * tries the usual path on the origin's own host. That response or failure is used only if discovery then returns
 * exactly this URL.
 * @throws the same errors as `ServiceDiscoveryClient.serviceBase`, and those of `send`
 */
export async function withProviderServiceUrl<T>(
  { hostname, discovery }: { readonly hostname: Hostname; readonly discovery: ServiceDiscoveryClient },
  request: UpstreamRequestContext,
  send: (service: URL, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const usual = new URL(`https://${hostname}/v1/providers/`)
  const finished = new AbortController()
  let early: Promise<T> | undefined
  const timer = setTimeout(() => {
    if (!discovery.isAwaitingFirst) return
    early = send(usual, AbortSignal.any([request.signal, finished.signal]))
    early.catch(() => undefined)
  }, GUESS_AFTER_MS)
  try {
    const { url } = await discovery.serviceBase('providers.v1', request).finally(() => clearTimeout(timer))
    return await (early !== undefined && url.href === usual.href ? early : send(url, request.signal))
  } finally {
    finished.abort()
  }
}
