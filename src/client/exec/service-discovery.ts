import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { type DiscoveryDocument, parseServiceDiscoveryDocument } from '../../terraform/protocol/service-discovery.ts'
import { assertHttpOk, fetchFollowingRedirectsForCli } from '../http-request.ts'

/**
 * Fetches the service discovery document directly from a registry host.
 * @throws the same errors as `fetchFollowingRedirectsForCli`, `assertHttpOk` and `parseServiceDiscoveryDocument`
 */
export async function discoverServices(hostname: Hostname, signal: AbortSignal): Promise<DiscoveryDocument> {
  const response = await fetchFollowingRedirectsForCli(new URL(`https://${hostname}/.well-known/terraform.json`), {
    signal,
  })
  assertHttpOk(response)
  const mediaType = (response.headers['content-type'] ?? '').replace(/;.*/, '').trim().toLowerCase()
  return parseServiceDiscoveryDocument(response.body, { hostname, url: response.url, mediaType })
}
