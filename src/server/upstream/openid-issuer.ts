import { createPublicKey, X509Certificate } from 'node:crypto'
import { z } from 'zod'
import { MirrorError } from '../../base/errors.ts'
import { parseJson } from '../../base/json.ts'
import { redactUrl } from '../../base/redaction.ts'
import { OidcLoginEndpoints } from '../../terraform/protocol/login.ts'
import type { OriginClient, UpstreamMetadataRequest } from './http-client.ts'

const MAX_BYTES = 1_000_000

/** A JSON Web Key Set with at least one usable key. Parsing drops other entries, and normalizes the keys. */
export const JsonWebKeySet = z.object({
  keys: z
    .array(z.unknown())
    .transform((keys) => keys.flatMap(readKey))
    .refine((keys) => keys.length > 0),
})
export type JsonWebKeySet = z.infer<typeof JsonWebKeySet>

/** Reads JSON of a known shape; undefined if the text is anything else. */
export function parseJsonWithSchema<T>(schema: z.ZodType<T>, text: string): T | undefined {
  return schema.safeParse(parseJson(text)).data
}

/**
 * Fetches an issuer's public keys from `keysUrl`, or else by OpenID Connect discovery.
 * @throws MirrorError `UPSTREAM_*`
 */
export async function fetchIssuerKeys(
  { issuer, keysUrl }: { readonly issuer: string; readonly keysUrl?: string },
  client: OriginClient,
  signal: AbortSignal,
): Promise<JsonWebKeySet> {
  const fetchJson = createJsonFetcher(client, signal)
  if (keysUrl !== undefined) return await fetchJson(keysUrl, JsonWebKeySet, 'a JSON Web Key Set')
  const base = issuer.replace(/\/$/, '')
  const discovery = await fetchJson(
    `${base}/.well-known/openid-configuration`,
    z.object({ issuer: z.literal([base, `${base}/`]), jwks_uri: z.string() }),
    `the OpenID configuration of the issuer ${issuer}; if its "issuer" differs from that of the tokens, set "keysUrl"`,
  )
  return await fetchJson(discovery.jwks_uri, JsonWebKeySet, 'a JSON Web Key Set')
}

/**
 * Fetches the sign-in URLs, with the rest of the OpenID configuration.
 * @throws MirrorError `UPSTREAM_*`
 */
export function fetchOidcLoginEndpoints(
  issuer: string,
  client: OriginClient,
  signal: AbortSignal,
): Promise<OidcLoginEndpoints> {
  const url = `${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`
  return createJsonFetcher(client, signal)(
    url,
    OidcLoginEndpoints.loose(),
    'an OpenID configuration with https endpoints',
  )
}

/**
 * Posts a form, without retries or redirects. Returns the response as `fetch` would.
 * @throws MirrorError `UPSTREAM_*`
 */
export async function postToIssuer(
  request: Pick<UpstreamMetadataRequest, 'url' | 'form' | 'login' | 'signal'>,
  client: OriginClient,
): Promise<Response> {
  const limits = { hops: [], maxBytes: MAX_BYTES, maxRedirects: 0, trusted: true }
  const { status, mediaType, body } = await client.fetchMetadata({ ...request, ...limits })
  return new Response(body.length === 0 ? null : new Uint8Array(body), {
    status,
    headers: { 'content-type': mediaType },
  })
}

function createJsonFetcher(client: OriginClient, signal: AbortSignal) {
  return async <T>(url: string, schema: z.ZodType<T>, what: string): Promise<T> => {
    const accept = 'application/json, application/jwk-set+json'
    // A Kubernetes API server puts its IP address in the URL of its keys, and requires the token there too.
    const response = await client.fetchMetadata({ url, signal, hops: [], accept, maxBytes: MAX_BYTES, trusted: true })
    const fields = { host: response.url.host, upstreamUrl: redactUrl(response.url) }
    if (response.status !== 200) {
      const message = `${fields.upstreamUrl} returned ${response.status}; check "issuer", "keysUrl" and "tokenFile" of the identity`
      throw new MirrorError('UPSTREAM_STATUS', message, { ...fields, upstreamStatus: response.status })
    }
    const document = parseJsonWithSchema(schema, response.body.toString())
    if (document !== undefined) return document
    const reason = `it is not ${what}`
    throw new MirrorError('UPSTREAM_INVALID', `${fields.upstreamUrl} cannot be used: ${reason}`, { ...fields, reason })
  }
}

/** Issuers write `null` or an empty text for members that they do not use. */
const member = z.string().min(1).optional().catch(undefined)
const PublishedKey = z.looseObject({
  kid: member,
  alg: member,
  use: member,
  key_ops: z.array(z.string()).catch([]),
  x5c: z.array(z.string()).catch([]),
})

/** An entry as a public signing key. Empty for other entries, and for a key whose private part is published. */
function readKey(entry: unknown): { kty?: string; kid?: string; alg?: string }[] {
  try {
    const {
      kid,
      alg,
      use = 'sig',
      key_ops: operations,
      x5c: [certificate],
      ...key
    } = PublishedKey.parse(entry)
    const signs =
      use === 'sig' && (operations.length === 0 || operations.some((each) => /^(?:sign|verify)$/.test(each)))
    if (!signs || key.d) return []
    const publicKey =
      certificate !== undefined && !key.n && !key.x
        ? new X509Certificate(Buffer.from(certificate, 'base64')).publicKey
        : createPublicKey({ key, format: 'jwk' })
    return [{ ...publicKey.export({ format: 'jwk' }), ...(kid && { kid }), ...(alg && { alg }) }]
  } catch {
    return []
  }
}
