import { fetchWhole, parseJsonResponse } from '../http-request.ts'

/** As many as clients follow. */
const MAX_REDIRECTS = 3

/**
 * The services of a registry host as absolute URLs, asked of the host itself.
 * @throws MirrorError as `fetchJson`
 */
export async function discoverServices(host: string, signal: AbortSignal): Promise<Record<string, string>> {
  let url = new URL(`https://${host}/.well-known/terraform.json`)
  for (let redirects = 0; ; redirects++) {
    const response = await fetchWhole(url, { signal })
    const next = response.headers.location && URL.parse(response.headers.location, url)
    if (next && next.protocol === 'https:' && redirects < MAX_REDIRECTS) url = next
    else {
      const services = Object.entries(parseJsonResponse(response, url))
      return Object.fromEntries(
        services.flatMap(([name, link]) =>
          typeof link === 'string' ? [[name, URL.parse(link, url)?.href ?? link]] : [],
        ),
      )
    }
  }
}
