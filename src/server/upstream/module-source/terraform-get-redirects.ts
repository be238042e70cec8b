import { hasErrorCode } from '../../../base/errors.ts'
import { findTerraformGetLocation, type ModuleDownloadLocation } from '../../../terraform/protocol/module-location.ts'
import type { HttpArchiveSource } from '../../../terraform/protocol/module-source.ts'
import { invalidUpstreamResponseError } from '../http/upstream-errors.ts'
import type { OriginClient } from '../http-client.ts'
import type { UpstreamRequestContext } from '../provider-upstream.ts'

const MAX_PAGES = 10
const MAX_PAGE_BYTES = 1_000_000

/**
 * Follows a module location from page to page until it names a repository or an archive. Clients add `terraform-get=1`
 * to a URL without an archive extension, and the response says where the files are. A URL that returns no location is
 * treated as an archive.
 * @throws MirrorError `UPSTREAM_*`, `MODULE_SOURCE_REFUSED`
 */
export async function followTerraformGetRedirects(
  location: ModuleDownloadLocation,
  client: OriginClient,
  request: UpstreamRequestContext,
): Promise<ModuleDownloadLocation> {
  let current = location
  for (let pages = 0; pages <= MAX_PAGES; pages++) {
    const { source, isArchive } = current
    if (source.kind !== 'http-archive' || isArchive) return current
    const next = await fetchPageLocation(source, client, request)
    if (next === undefined) return current
    // The subdirectory of the first location is below the one that the page names.
    const subfolder = [next.source.subfolder, source.subfolder].filter((path) => path !== '').join('/')
    current = { ...next, source: { ...next.source, subfolder } }
  }
  throw invalidUpstreamResponseError(location.source.url, `it leads to more than ${MAX_PAGES} other pages`)
}

async function fetchPageLocation(
  { url, login }: HttpArchiveSource,
  client: OriginClient,
  { signal, hops }: UpstreamRequestContext,
): Promise<ModuleDownloadLocation | undefined> {
  const page = new URL(url)
  page.search += `${page.search === '' ? '' : '&'}terraform-get=1`
  try {
    const options = { signal, hops, accept: '*/*', maxBytes: MAX_PAGE_BYTES, login }
    const { status, terraformGet: header, body } = await client.fetchMetadata({ url: page, ...options })
    return status < 300 ? findTerraformGetLocation({ url, header, body }) : undefined
  } catch (error) {
    // A response this large is an archive, not a page.
    if (hasErrorCode(error, 'UPSTREAM_TOO_LARGE')) return undefined
    throw error
  }
}
