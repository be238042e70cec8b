import { Hono } from 'hono'
import { getCookie } from 'hono/cookie'
import { MirrorError } from '../../../base/errors.ts'
import { getMirrorBaseUrl } from '../requests/base-url.ts'
import { CATALOG_SESSION_COOKIE } from '../requests/credentials.ts'
import { type HonoNodeEnv, recordMatchedRoute } from '../requests/request-log-context.ts'
import type { SessionCookieSigner } from '../requests/sessions.ts'
import {
  beginBrowserSignIn,
  finishBrowserSignIn,
  hasPendingBrowserSignIn,
  parseReturnToPath,
  sendNoStoreRedirect,
  setHttpOnlyCookie,
} from '../requests/single-sign-on.ts'
import { type PublicPageRouteParts, sendSetupPage } from './page-routes.ts'

export interface BrowserSignInRouteParts extends PublicPageRouteParts {
  readonly sessions: SessionCookieSigner
}

/** Signs browsers in to the catalog and the manual, with a token in the password dialog or at the OIDC provider. */
export function createBrowserSignInRoutes(parts: BrowserSignInRouteParts): Hono<HonoNodeEnv> {
  const { browserLogin, sessions, publicUrl } = parts
  const routes = new Hono<HonoNodeEnv>()
  // Browsers show their password dialog only after a 401.
  routes.get('/sign-in', (context) => {
    const { auth, fields } = recordMatchedRoute(context)
    if (auth === undefined) return context.notFound()
    const next = parseReturnToPath(context.req.query('next'))
    if (fields.caller !== undefined)
      return next ? sendNoStoreRedirect(context, `./${next}`) : sendSetupPage(context, parts)
    throw new MirrorError('CREDENTIALS_MISSING', 'sign in with any user name, and your token as the password', {})
  })
  routes.get('/sso', (context) => {
    recordMatchedRoute(context)
    const login = browserLogin()
    return login ? beginBrowserSignIn(context, login, getMirrorBaseUrl(context, publicUrl)) : context.notFound()
  })
  routes.get('/callback', async (context) => {
    const login = browserLogin()
    if (login === undefined) return await context.notFound()
    const cookie = getCookie(context, CATALOG_SESSION_COOKIE) ?? ''
    const session = sessions.find(cookie, login.accounts)
    if (session && !hasPendingBrowserSignIn(context)) return sendNoStoreRedirect(context, './')
    const { account, holder, next, isSecure } = await finishBrowserSignIn(context, login)
    // The new cookie replaces this one, so signing out could not end its session.
    if (session) sessions.end(cookie)
    setHttpOnlyCookie(context, CATALOG_SESSION_COOKIE, sessions.start(account, holder), {
      lifetimeMs: sessions.lifetimeMs(),
      isSecure,
    })
    return sendNoStoreRedirect(context, `./${next}`)
  })
  routes.get('/sign-out', (context) => {
    recordMatchedRoute(context)
    const cookie = getCookie(context, CATALOG_SESSION_COOKIE)
    if (cookie && context.req.header('sec-fetch-site') !== 'cross-site') {
      if (sessions.find(cookie, browserLogin()?.accounts ?? [])) sessions.end(cookie)
      setHttpOnlyCookie(context, CATALOG_SESSION_COOKIE, '', { lifetimeMs: 0, isSecure: false })
    }
    return sendNoStoreRedirect(context, './')
  })
  return routes
}
