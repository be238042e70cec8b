import type { IncomingHttpHeaders } from 'node:http'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { jsonReply } from '../../fixtures/origin/reply.ts'
import { TEST_ISSUER_URL } from './issuer.ts'
import { ISSUER_HOST } from './two-teams.ts'

const DISCOVERY = {
  authorization_endpoint: `${TEST_ISSUER_URL}/auth`,
  token_endpoint: `${TEST_ISSUER_URL}/token`,
  id_token_signing_alg_values_supported: ['ES256'],
}

/** Requests a page, relative to the catalog or the console, with a `Cookie` header. */
type OpenPage = (page: string, cookie: string) => Promise<{ headers: IncomingHttpHeaders }>

/**
 * Signs a browser in with single sign-on, and returns its session cookie. The origin stands in for the OIDC provider,
 * and issues the ID token that `createIdToken` returns for the given claims.
 */
export async function signInAtProvider(
  origin: TestOrigin,
  open: OpenPage,
  createIdToken: (claims: object) => string,
): Promise<string> {
  origin.page(ISSUER_HOST, '/.well-known/openid-configuration', jsonReply(200, DISCOVERY))
  const redirect = await open('sso', '')
  const query = new URL(redirect.headers.location ?? '').searchParams
  const idToken = createIdToken({ aud: query.get('client_id'), nonce: query.get('nonce'), iat: 1 })
  origin.page(ISSUER_HOST, '/token', jsonReply(200, { token_type: 'Bearer', access_token: 'any', id_token: idToken }))
  return getLastCookie(await open(`callback?code=any&state=${query.get('state')}`, getLastCookie(redirect)))
}

function getLastCookie({ headers }: Awaited<ReturnType<OpenPage>>): string {
  return headers['set-cookie']?.at(-1)?.split(';')[0] ?? ''
}
