import { z } from 'zod'
import { MirrorError } from '../../base/errors.ts'
import { parseJsonObject } from '../../base/json.ts'
import { redactUrl } from '../../base/redaction.ts'
import type { Hostname } from './hostname.ts'

/** The services that Terramirror uses, by their identifiers in a discovery document. */
export type RegistryServiceName = 'providers.v1' | 'modules.v1'

/**
 * A host's service discovery document, as plain JSON that can be cached. Use `findServiceUrl` to get a usable URL.
 * `url` is the final URL of the document, redacted. Relative services resolve against it.
 * `services` has every service with a string value, by identifier. Each value is an absolute URL that ends in `/`, or
 * `invalid:` if no client would use the URL.
 */
export const DiscoveryDocument = z
  .object({ url: z.string(), services: z.record(z.string(), z.string()).readonly() })
  .readonly()
export type DiscoveryDocument = z.infer<typeof DiscoveryDocument>

const UNUSABLE = 'invalid:'

/**
 * Where the document comes from: the requested host, the final URL after redirects, the media type without
 * parameters.
 */
interface Source {
  readonly hostname: Hostname
  readonly url: URL
  readonly mediaType: string
}

/**
 * Reads `/.well-known/terraform.json` as the clients do: exactly `application/json`, one JSON object and nothing after
 * it, relative URLs resolved against the final URL. Unknown services are ignored, and a value that is not a string does
 * not offer its service.
 * @throws MirrorError `UPSTREAM_INVALID` if the host responded with something else
 */
export function parseServiceDiscoveryDocument(body: Buffer, source: Source): DiscoveryDocument {
  if (source.mediaType !== 'application/json') {
    throw notARegistry(source, `its media type is ${source.mediaType || 'missing'}, not application/json`)
  }
  const document = parseJsonObject(body)
  if (document === undefined) throw notARegistry(source, 'it is not a JSON object')

  const services = Object.entries(document).flatMap(([name, reference]) =>
    isOffered(reference) ? [[name, absoluteUrl(reference, source.url)] as const] : [],
  )
  return { url: redactUrl(source.url), services: Object.fromEntries(services) }
}

/**
 * Base URL of a service: http or https, no query, ending in `/`. Undefined if the host does not offer it.
 * @throws MirrorError `UPSTREAM_INVALID` if the host offers it under a URL that no client would use
 */
export function findServiceUrl(document: DiscoveryDocument, name: RegistryServiceName): URL | undefined {
  const reference = document.services[name]
  if (!isOffered(reference)) return undefined
  const url = URL.parse(reference, document.url)
  if (url !== null && isUsable(url)) return baseUrl(url)
  const reason = `"${name}" is not an http or https URL without user name and password`
  throw new MirrorError('UPSTREAM_INVALID', `the service discovery document at ${document.url} is invalid: ${reason}`, {
    host: URL.parse(document.url)?.host ?? '',
    upstreamUrl: document.url,
    reason,
  })
}

/** A blank value would name the discovery document itself: a template that was not filled in. */
function isOffered(reference: unknown): reference is string {
  return typeof reference === 'string' && reference.trim() !== ''
}

function isUsable(url: URL): boolean {
  return (url.protocol === 'https:' || url.protocol === 'http:') && url.username === '' && url.password === ''
}

/** The result is safe to cache: an unusable URL and its credentials become a marker that `findServiceUrl` rejects. */
function absoluteUrl(reference: string, base: URL): string {
  const url = URL.parse(reference, base)
  return url !== null && isUsable(url) ? baseUrl(url).href : UNUSABLE
}

/** Clients drop the query when they append a path. Without a final slash, they would drop the last directory too. */
function baseUrl(url: URL): URL {
  const base = new URL(url)
  base.search = ''
  base.hash = ''
  if (!base.pathname.endsWith('/')) base.pathname += '/'
  return base
}

function notARegistry(source: Source, reason: string): MirrorError<'UPSTREAM_INVALID'> {
  const upstreamUrl = redactUrl(source.url)
  return new MirrorError(
    'UPSTREAM_INVALID',
    `${source.hostname} responded, but is not a registry: no service discovery document at ${upstreamUrl}: ${reason}`,
    { host: source.hostname, upstreamUrl, reason },
  )
}
