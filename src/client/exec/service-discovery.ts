import { fetchFollowing, parseJsonResponse } from '../http-request.ts'

/**
 * The services of a registry host as absolute URLs, asked of the host itself.
 * @throws MirrorError as `fetchJson`
 */
export async function discoverServices(host: string, signal: AbortSignal): Promise<Record<string, string>> {
  const { url, ...response } = await fetchFollowing(new URL(`https://${host}/.well-known/terraform.json`), { signal })
  const services = Object.entries(parseJsonResponse(response, url)).flatMap(([name, link]) =>
    typeof link === 'string' ? [[name, URL.parse(link, url)?.href ?? link]] : [],
  )
  return Object.fromEntries(services)
}
