import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { Agent, fetch } from 'undici'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { GLEWLWYD_AUDIENCE, GLEWLWYD_PASSWORD, type GlewlwydServer, startGlewlwyd } from '../../fixtures/glewlwyd.ts'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { useFleetS3Server } from '../fleet/fleet.suite.ts'
import { findChromium, launchBrowser, openBrowserPage } from '../ui/browser.ts'
import { SHARED_REGISTRY_HOST, startTwoTeamsOrigin, twoTeamsConfig, withTestToken } from './two-teams.ts'

const LINK_KEY = 'planted-key-of-both-mirrors-0123456789'
const SECRET = 'planted-secret.of_the~web+client'

describe.runIf(hasPrograms('glewlwyd'))('browser single sign-on', { timeout: 120_000 }, () => {
  const resources = new AsyncDisposableStack()
  let provider: GlewlwydServer
  let origin: TestOrigin
  let mirror: InProcessTestMirror
  /** Shares only the key of its links with the first. */
  let second: InProcessTestMirror
  const dispatcher = resources.adopt(new Agent({ connect: { rejectUnauthorized: false } }), (agent) => agent.destroy())
  const openFleet = useFleetS3Server('memory')

  function configOf({ teams = ['operators', 'red', 'blue'], login = {}, audience = 'terramirror' } = {}) {
    const connection = {
      issuer: provider.issuer,
      audience,
      address: provider.address,
      caFile: join(mirror.directory, 'sso.pem'),
    }
    const identities = teams.map((group) => ({
      ...connection,
      name: `${group}-team`,
      claims: { groups: group },
      ...(group === 'operators' ? { admin: { role: 'write' } } : { policy: group }),
    }))
    const browser = { clientId: 'web', clientSecret: SECRET }
    return twoTeamsConfig({
      identities,
      linkKey: LINK_KEY,
      login: { identity: 'blue-team', clientId: 'terramirror', scopes: ['openid'], browser, ...login },
    })
  }

  async function reconfigure(options: Parameters<typeof configOf>[0]): Promise<void> {
    onTestFinished(() => mirror.reload(configOf()))
    await mirror.reload(configOf(options))
  }

  beforeAll(async () => {
    provider = resources.use(await startGlewlwyd())
    origin = resources.use(await startTwoTeamsOrigin(['1.0.0']))
    mirror = resources.use(await startMirror({ origin, config: twoTeamsConfig() }))
    await writeFile(join(mirror.directory, 'sso.pem'), provider.caPem)
    await mirror.reload(configOf())
    second = resources.use(await startMirror({ origin, config: configOf() }))
    const redirectUris = [`${mirror.url}callback`, `${mirror.adminUrl}console/callback`]
    await provider.addClient({ id: 'web', secret: SECRET, redirectUris })
    await provider.addClient({ id: 'terramirror', redirectUris })
    for (const [name, group] of Object.entries({ rita: 'red', bob: 'blue', olga: 'operators', eve: 'guests' }))
      await provider.addUser({ name, email: `${name}@acme.example`, groups: [group] })
    for (const team of ['red', 'blue'])
      await mirror.archive(`${team}/widget`, '1.0.0', 'linux_amd64', withTestToken(team))
  }, 120_000)
  afterAll(() => resources.disposeAsync())

  /** One request of a browser. `cookie` is the last one that the response sets. */
  async function open(url: string, cookie = '', method = 'GET') {
    const response = await fetch(url, {
      method,
      headers: { cookie, accept: 'text/html' },
      redirect: 'manual',
      dispatcher,
    })
    const { status, headers } = response
    const last = headers.getSetCookie().at(-1)?.split(';')[0] ?? ''
    return { status, headers, text: await response.text(), location: headers.get('location') ?? '', cookie: last }
  }

  /** Goes to the provider and signs in there, but does not return yet. */
  async function authorize(user: string, base = mirror.url, next = '') {
    const { location, cookie } = await open(`${base}sso?${new URLSearchParams({ next })}`)
    return { callback: await provider.authorize(location, user), cookie }
  }

  async function signIn(...visit: Parameters<typeof authorize>) {
    const { callback, cookie } = await authorize(...visit)
    return await open(callback, cookie)
  }

  async function signInOnPage(page: Page, user: string): Promise<void> {
    await page.getByRole('link', { name: 'Sign in with your company account' }).click()
    await page.locator('#username').fill(user)
    await page.locator('#password').fill(GLEWLWYD_PASSWORD)
    await page.keyboard.press('Enter')
    await page.getByRole('button', { name: 'Continue' }).click()
  }

  test.runIf(findChromium())(
    "in a real browser, a person sees only their team's catalog, and only an operator reaches the console",
    async () => {
      await using browser = await launchBrowser()
      await using person = await openBrowserPage(browser, `${mirror.url}browse/providers?q=widget`)
      await signInOnPage(person.page, 'rita')
      await person.page.getByText('Signed in as rita@acme.example').waitFor()
      expect(person.page.url()).toBe(`${mirror.url}browse/providers?q=widget`)
      const catalog = await person.page.locator('main').textContent()
      expect([/red\/\s*widget/.test(`${catalog}`), /blue/.test(`${catalog}`)]).toEqual([true, false])
      await person.page.goto(`${mirror.adminUrl}console/`)
      await person.page.getByRole('link', { name: 'Sign in with your company account' }).click()
      await person.page.getByRole('button', { name: 'Continue' }).click()
      await person.page.getByText('rita@acme.example matches the identity red-team, which has no admin role').waitFor()
      expect((await requestAdmin(mirror, '/audit?who=rita')).json.items).toMatchObject([
        { who: 'rita@acme.example', identity: 'red-team', action: 'authenticate', code: 'ROLE_INSUFFICIENT' },
      ])
      await person.page.goto(`${mirror.url}docs/`)
      await person.page.getByRole('link', { name: 'Sign out' }).click()
      await person.page.getByRole('heading', { name: 'Sign in to this mirror' }).waitFor()

      await using operator = await openBrowserPage(
        browser,
        `${mirror.adminUrl}console/pin?q=${SHARED_REGISTRY_HOST}/red/widget+1.0.0`,
      )
      await signInOnPage(operator.page, 'olga')
      await operator.page.getByText('Signed in as olga@acme.example, with write access').waitFor()
      await operator.page.getByRole('button', { name: /^Pin/ }).click()
      await operator.page.getByRole('heading', { name: /^Pinned/ }).waitFor()
      const audit = await readFile(join(mirror.dataDir, 'state/journals/audit.ndjson'), 'utf8')
      expect(audit).toContain('"who":"olga@acme.example","identity":"operators-team"')
    },
  )

  test("a wrong OAuth state, another browser's code or a reused code starts no session", async () => {
    const [own, other] = [await authorize('rita'), await authorize('bob')]
    const forged = new URL(other.callback)
    forged.searchParams.set('state', new URL(own.callback).searchParams.get('state') ?? '')
    const attempts = [
      await open(other.callback, own.cookie),
      await open(own.callback),
      await open(forged.href, own.cookie),
    ]
    expect((await open(own.callback, own.cookie)).cookie).toMatch(/^terramirror-session=./)
    attempts.push(await open(own.callback, own.cookie))
    for (const { status, text, cookie } of attempts) {
      expect([status, text.includes('SIGN_IN_FAILED'), cookie.includes('session')]).toEqual([400, true, false])
    }
    expect(mirror.logText).not.toMatch(/planted|eyJ/)
    expect(mirror.logText).not.toContain(new URL(own.callback).searchParams.get('code'))
  })

  test('a signed-in browser that revisits an old sign-in callback is redirected to the start page', async () => {
    for (const base of [mirror.url, `${mirror.adminUrl}console/`]) {
      const { callback, cookie } = await authorize('olga', base)
      const session = await open(callback, cookie)
      expect(await open(callback, session.cookie)).toMatchObject({ status: 303, location: './', cookie: '' })
    }
  })

  test('a failed sign-in offers another that leads to the requested page', async () => {
    for (const base of [mirror.url, `${mirror.adminUrl}console/`])
      expect((await signIn('eve', base, 'page?q=a')).text).toContain('sso?next=page%3Fq%3Da"')
  })

  test('a sign-in in a second tab ends the session whose cookie it replaces', async () => {
    for (const base of [mirror.url, `${mirror.adminUrl}console/`]) {
      const [first, second] = [await signIn('olga', base), await authorize('olga', base)]
      const { cookie } = await open(second.callback, `${first.cookie}; ${second.cookie}`)
      expect([(await open(base, first.cookie)).status, (await open(base, cookie)).status]).toEqual([401, 200])
    }
  })

  test('a configured response_mode=form_post is not sent to the OIDC provider', async () => {
    await reconfigure({ login: { parameters: { response_mode: 'form_post' } } })
    expect((await open(`${mirror.url}sso`)).location).toMatch(/^(?!.*response_mode).*state=/)
  })

  test('the cookies of the catalog and the console last for sessionLifetime, in whole seconds', async () => {
    onTestFinished(() => mirror.reload(configOf()))
    await mirror.reload({ ...configOf(), sessionLifetime: '599500ms' })
    for (const base of [mirror.url, `${mirror.adminUrl}console/`])
      expect((await signIn('olga', base)).headers.getSetCookie().at(-1)).toContain('; Max-Age=600;')
  })

  test('abandoned sign-ins do not pile up cookies', async () => {
    const cookies = Array.from({ length: 8 }, (_, index) => `terramirror-sso-${index}=x`)
    const { headers } = await open(`${mirror.url}sso`, ['other=x', ...cookies].join('; '))
    expect(headers.getSetCookie().slice(0, -1)).toEqual([expect.stringContaining('terramirror-sso-0=; Max-Age=0')])
  })

  test('a user who matches no identity gets 401, and only the log names the required claim', async () => {
    const { status, text, cookie } = await signIn('eve')
    expect([status, cookie.includes('session'), text.includes('groups')]).toEqual([401, false, false])
    expect(text).toContain('ask its operator about eve@acme.example')
    expect(mirror.logText).toContain('red-team requires groups')
  })

  test('an authorization code or ID token for another audience is rejected', async () => {
    const { location, cookie } = await open(`${mirror.url}sso`)
    const elsewhere = location.replace('client_id=web', 'client_id=terramirror')
    expect((await open(await provider.authorize(elsewhere, 'rita'), cookie)).status).toBe(400)
    // The ID token of the mirror's own client counts only at the end of a sign-in.
    const request = { client_id: 'web', redirect_uri: `${mirror.url}callback` }
    const query = new URLSearchParams({ ...request, response_type: 'code', scope: 'openid', nonce: 'n' })
    const code =
      new URL(await provider.authorize(`${provider.issuer}/auth?${query}`, 'rita')).searchParams.get('code') ?? ''
    const body = new URLSearchParams({ ...request, grant_type: 'authorization_code', client_secret: SECRET, code })
    const tokens = await (await fetch(`${provider.issuer}/token`, { method: 'POST', body, dispatcher })).json()
    const headers = { authorization: `Bearer ${Object(tokens).id_token}` }
    expect((await mirror.request('/', { headers })).json().error).toContain('it was issued for another audience')
  })

  test.for([
    'https://evil.example/',
    '//evil.example/',
    '/\\evil.example',
    'docs/../../other-app',
    'docs/%2e%2e/x',
    'sign-out',
  ])('the unsafe return URL %s is replaced by the start page after sign-in', async (next) => {
    expect((await signIn('rita', mirror.url, next)).location).toBe('./')
  })

  test('a catalog session works on every mirror with the same key, but never on the admin listener', async () => {
    const { callback, cookie: pending } = await authorize('olga')
    const { cookie } = await open(callback.replace(mirror.url, second.url), pending)
    for (const { url } of [mirror, second]) expect((await open(`${url}browse/providers`, cookie)).status).toBe(200)
    const renamed = cookie.replace('terramirror-session', 'terramirror-console')
    expect((await open(`${mirror.adminUrl}console/`, `${cookie}; ${renamed}`)).status).toBe(401)
    const { cookie: operator } = await signIn('olga', `${mirror.adminUrl}console/`)
    expect((await open(`${mirror.adminUrl}console/`, operator)).status).toBe(200)
    expect((await requestAdmin(mirror, '/stats', { token: null, headers: { cookie: operator } })).status).toBe(401)
  })

  test('in a fleet, another replica finishes a sign-in, and all accept the session', async () => {
    await using fleet = await openFleet()
    const { auth, policies } = configOf({ login: { browser: { clientId: 'fleet' } } })
    const config = { auth: { ...auth, linkKey: undefined }, policies, admin: { listen: { port: 0 } } }
    const [a, b] = [await fleet.start({ config }), await fleet.start({ config })]
    const bases = [
      [a.url, b.url],
      [`${a.adminUrl}console/`, `${b.adminUrl}console/`],
    ] as const
    await provider.addClient({ id: 'fleet', redirectUris: bases.map(([base]) => `${base}callback`) })
    for (const [first, other] of bases) {
      const { callback, cookie: pending } = await authorize('olga', first)
      const { cookie } = await open(callback.replace(first, other), pending)
      for (const base of [first, other]) expect((await open(base, cookie)).text).toContain('olga@acme.example')
    }
  })

  test('signing out or removing an identity ends only the affected sessions', async () => {
    const [red, blue, operator] = [
      await signIn('rita'),
      await signIn('bob'),
      await signIn('olga', `${mirror.adminUrl}console/`),
    ]
    const statuses = async () => [
      (await open(mirror.url, red.cookie)).status,
      (await open(mirror.url, blue.cookie)).status,
      (await open(`${mirror.adminUrl}console/`, operator.cookie)).status,
    ]
    await reconfigure({})
    const { auth, ...rest } = configOf()
    await mirror.reload({ ...rest, auth: { ...auth, linkKey: [`new-${LINK_KEY}`, LINK_KEY] } })
    expect(await statuses()).toEqual([200, 200, 200])
    await open(`${mirror.url}sign-out`, blue.cookie)
    expect(await statuses()).toEqual([200, 401, 200])
    await reconfigure({ teams: ['operators', 'blue'] })
    expect(await statuses()).toEqual([401, 401, 200])
    await reconfigure({ teams: ['blue'] })
    expect(await statuses()).toEqual([401, 401, 401])
  })

  test("browser sign-in works with the CLI's public client and an access token for the mirror", async () => {
    await reconfigure({
      audience: GLEWLWYD_AUDIENCE,
      login: { browser: {}, parameters: { resource: GLEWLWYD_AUDIENCE } },
    })
    expect((await open(`${mirror.url}browse/providers`, (await signIn('rita')).cookie)).status).toBe(200)
  })

  test('sign-in links return to the requested page, and the setup page then suggests terramirror login', async () => {
    await mirror.reload({ ...configOf(), auth: { ...configOf().auth, anonymous: 'public' } })
    onTestFinished(() => mirror.reload(configOf()))
    const next = 'next=browse%2Fmodules%3Fq%3Dnet'
    expect((await open(`${mirror.url}browse/modules?q=net`)).text).toContain(`sign-in?${next}"`)
    const { text } = await open(`${mirror.url}sign-in?${next}`)
    for (const link of [`sso?${next}"`, `sign-in?${next}&amp;token"`]) expect(text).toContain(link)
    expect((await mirror.request(`/sign-in?${next}&token`, withTestToken('red'))).headers.location).toBe(
      './browse/modules?q=net',
    )
    const { cookie } = await signIn('rita')
    const setup = (await mirror.request('/', withTestToken('blue', { headers: { cookie } }))).body.toString()
    expect(setup).toMatch(/rita@acme\.example.*terramirror login\n.*terramirror exec/s)
  })

  test('browsers get the password dialog only on request, and the client secret is never shown', async () => {
    const challengeAt = async (path: string) => (await open(mirror.url + path)).headers.get('www-authenticate')
    expect(await challengeAt('docs/')).not.toContain('Basic')
    expect(await challengeAt('sign-in?token')).toContain('Basic')
    expect((await mirror.request('/docs/')).headers['www-authenticate']).toContain('Basic')
    const { stdout } = await runCommand(['config', '--config', join(mirror.directory, 'config.yaml')])
    expect([stdout.includes('clientSecret'), stdout.includes('planted')]).toEqual([true, false])
    expect((await mirror.request('/v1/login')).body.toString()).not.toMatch(/planted|browser/)
  })

  test('sign-in falls back to client_secret_basic if the OIDC provider rejects client_secret_post', async () => {
    await provider.addClient({
      id: 'basic',
      secret: 'planted',
      isBasicOnly: true,
      redirectUris: [`${mirror.url}callback`],
    })
    await reconfigure({ login: { browser: { clientId: 'basic', clientSecret: 'planted' } } })
    expect((await signIn('rita')).status).toBe(303)
  })

  test('a wrong client secret names the setting, and an OIDC provider outage shows the sign-in page', async () => {
    await reconfigure({ login: { browser: { clientId: 'web', clientSecret: 'planted-wrong' } } })
    expect((await signIn('rita')).text).toContain('auth.login.browser')
    const { callback, cookie } = await authorize('rita')
    await provider.disposeAsync()
    const { status, text } = await open(callback, cookie)
    expect([status, text.includes('Sign in with your company account')]).toEqual([502, true])
    await reconfigure({})
    for (const base of [mirror.url, `${mirror.adminUrl}console/`])
      expect((await open(`${base}sso?next=page`)).text).toMatch(/UPSTREAM_UNREACHABLE.*sso\?next=page"/s)
  })
})
