import { generateKeyPairSync } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import Provider from 'oidc-provider'
import { Agent, fetch } from 'undici'
import { createTestCa } from '../fixtures/tls-fixture.ts'

export const OIDC_CLIENT_ID = 'terramirror'
/** Access tokens for this resource are JWTs. All others are opaque. */
export const OIDC_RESOURCE_URL = 'https://mirror.example.test/'

export const OIDC_DESKTOP_CLIENT = { id: 'desktop', secret: 'known-to-everyone' }

export type TestOidcProvider = Awaited<ReturnType<typeof startOidcProvider>>

/**
 * A real OIDC provider that signs in `state.user` without a prompt. It rotates refresh tokens, and ends a login if one
 * is reused. The next requests get the statuses in `state.failures`.
 */
export async function startOidcProvider(redirectPort: number) {
  const ca = await createTestCa()
  const server = createServer(await ca.issue(['localhost'])).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`
  const issuer = `https://${address.replace('127.0.0.1', 'localhost')}`
  const state = { user: 'alice' as string | undefined, failures: [] as number[], renewals: 0, revocations: 0 }
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 })
  const provider = new Provider(issuer, {
    jwks: { keys: [privateKey.export({ format: 'jwk' })] },
    clients: [
      {
        client_id: OIDC_CLIENT_ID,
        application_type: 'native',
        token_endpoint_auth_method: 'none',
        redirect_uris: [`http://localhost:${redirectPort}/login`],
        grant_types: ['authorization_code', 'refresh_token', 'urn:ietf:params:oauth:grant-type:device_code'],
      },
      {
        client_id: OIDC_DESKTOP_CLIENT.id,
        client_secret: OIDC_DESKTOP_CLIENT.secret,
        application_type: 'native',
        token_endpoint_auth_method: 'client_secret_post',
        redirect_uris: [`http://localhost:${redirectPort}/login`],
        grant_types: ['authorization_code', 'refresh_token'],
      },
    ],
    findAccount: (_: unknown, sub: string) => ({ accountId: sub, claims: () => ({ sub }) }),
    features: {
      devInteractions: { enabled: false },
      deviceFlow: { enabled: true },
      revocation: { enabled: true },
      resourceIndicators: {
        getResourceServerInfo: () => ({ scope: 'mirror', accessTokenFormat: 'jwt' }),
      },
    },
  })
  provider.on('grant.success', ({ oidc }) => oidc.params?.grant_type === 'refresh_token' && state.renewals++)
  provider.on('refresh_token.destroyed', () => state.revocations++)
  const handle = provider.callback()
  server.on('request', async (request, response) => {
    const failure = state.failures.shift()
    if (failure !== undefined) return void response.writeHead(failure).end()
    if (!request.url?.startsWith('/interaction/')) return await handle(request, response)
    const accountId = state.user
    if (accountId === undefined)
      return await provider.interactionFinished(request, response, { error: 'access_denied' })
    const { params } = await provider.interactionDetails(request, response)
    const grant = new provider.Grant({ accountId, clientId: params.client_id })
    grant.addResourceScope(OIDC_RESOURCE_URL, 'mirror')
    grant.addOIDCScope('openid offline_access')
    await provider.interactionFinished(request, response, {
      login: { accountId },
      consent: { grantId: await grant.save() },
    })
  })
  return {
    issuer,
    address,
    state,
    caPem: ca.caPem,
    visit: (url: string) => visit(url, ca.caPem),
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }
}

/** As a browser without a session: follows redirects and submits forms. Returns the last page. */
async function visit(start: string, ca: string): Promise<string> {
  const dispatcher = new Agent({ connect: { ca } })
  const cookies = new Map<string, string>()
  let next: { url: URL; body?: URLSearchParams } = { url: new URL(start) }
  try {
    for (let step = 0; step < 20; step++) {
      const { url, body = null } = next
      // OpenTofu may close its listener before it responds.
      if (url.protocol === 'http:') return await fetch(url, { dispatcher }).then((each) => each.text(), String)
      const headers = { cookie: [...cookies.values()].join('; ') }
      const response = await fetch(url, {
        method: body ? 'POST' : 'GET',
        body,
        headers,
        redirect: 'manual',
        dispatcher,
      })
      for (const [pair = ''] of response.headers.getSetCookie().map((each) => each.split(';'))) {
        cookies.set(pair.split('=')[0] ?? '', pair)
      }
      const page = await response.text()
      const location = response.headers.get('location')
      const [, action] = /<form[^>]* action="([^"]+)"/.exec(page) ?? []
      const fields = [...page.matchAll(/type="hidden" name="(\w+)" value="([^"]*)"/g)]
      if (location !== null) next = { url: new URL(location, url) }
      else if (action === undefined) return page
      else
        next = {
          url: new URL(action, url),
          body: new URLSearchParams(fields.map(([, name = '', value = '']) => [name, value])),
        }
    }
    throw new Error(`${start} leads in a circle`)
  } finally {
    await dispatcher.destroy()
  }
}
