import { z } from 'zod'
import type { MirrorError } from '../../base/errors.ts'
import type { JsonObject } from '../../base/json.ts'

/** Where a mirror serves its login settings to anyone, below its base URL. */
export const OIDC_LOGIN_SETTINGS_PATH = 'v1/login'

/** The scope that requests a refresh token. */
export const OFFLINE_ACCESS_SCOPE = 'offline_access'

/** How far the clock of an issuer may be off. */
export const OIDC_CLOCK_SKEW_SECONDS = 60

/** Part of the message for a JWT whose identity depends on a claim that it omits. `doctor` looks for it. */
export const JWT_LACKS_CLAIM_MESSAGE = 'its issuer left out the claim'

/** True if the claim `aud` or `iss` has the expected value, apart from case, scheme, `:443` and a final slash. */
export function claimMatchesLoosely(claim: unknown, expected: string): boolean {
  const plain = (url: string) => url.toLowerCase().replace(/^https?:\/\/|(?::443)?\/?$/g, '')
  return [claim].flat().some((each) => typeof each === 'string' && plain(each) === plain(expected))
}

/** What a public client needs to get a token for the mirror from an OIDC provider. None of it is secret. */
export const OidcLoginSettings = z.object({
  issuer: z.url({ protocol: /^https$/ }),
  clientId: z.string(),
  /** Google requires a secret from desktop clients, although they cannot keep it secret. */
  publicClientSecret: z.string().optional(),
  /** The `aud` of the tokens that the mirror accepts. */
  audience: z.string(),
  scopes: z.array(z.string()),
  /** Added to the authorization request. Token requests repeat `resource`. */
  parameters: z.record(z.string(), z.string()),
  /** The first and the last port for the redirect to `http://localhost:PORT/login`. */
  ports: z.tuple([z.int().min(1024), z.int().max(65_535)]),
})
export type OidcLoginSettings = z.infer<typeof OidcLoginSettings>

/** The two URLs of an OIDC provider that the authorization code flow uses. */
export const OidcLoginEndpoints = z.object({
  authorization_endpoint: z.url({ protocol: /^https$/ }),
  token_endpoint: z.url({ protocol: /^https$/ }),
})
export type OidcLoginEndpoints = z.infer<typeof OidcLoginEndpoints>

/** The `login.v1` entry of service discovery, for `terraform login` and `tofu login`. */
export function buildLoginDiscoveryEntry(settings: OidcLoginSettings, endpoints: OidcLoginEndpoints): JsonObject {
  const [first, last] = settings.ports
  const authz = new URL(endpoints.authorization_endpoint)
  for (const [name, value] of Object.entries(settings.parameters)) authz.searchParams.set(name, value)
  return {
    client: settings.clientId,
    grant_types: ['authz_code'],
    authz: authz.href,
    token: endpoints.token_endpoint,
    // These clients discard a refresh token.
    scopes: settings.scopes.filter((scope) => scope !== OFFLINE_ACCESS_SCOPE),
    // They never use the upper bound.
    ports: [first, last + 1],
  }
}

/** Why a JWT was not accepted, for operators. The error's own message also has advice for the caller. */
export function summarizeJwtError(error: MirrorError): string {
  return error.is('TOKEN_REFUSED') ? `the JWT was rejected: ${error.fields.reason}` : 'the JWT has expired'
}
