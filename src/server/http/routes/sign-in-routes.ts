import { Hono } from 'hono'
import { getCookie } from 'hono/cookie'
import { MirrorError } from '../../../base/errors.ts'
import { baseUrlOf } from '../requests/base-url.ts'
import { SESSION_COOKIE } from '../requests/credentials.ts'
import { accountForRoute, type HttpEnv } from '../requests/exchange.ts'
import { SESSION_MS, type Sessions } from '../requests/sessions.ts'
import { beginSignIn, finishSignIn, isPending, parseNext, redirect, setCookie } from '../requests/single-sign-on.ts'
import { type PageParts, sendPage } from './page-routes.ts'

export interface SignInRouteParts extends PageParts {
  readonly sessions: Sessions
}

/** Signs browsers in to the catalog and the manual, with a token in the password dialog or at the OIDC provider. */
export function createSignInRoutes(parts: SignInRouteParts): Hono<HttpEnv> {
  const { browserLogin, sessions, publicUrl } = parts
  const routes = new Hono<HttpEnv>()
  // Browsers show their password dialog only after a 401.
  routes.get('/sign-in', (context) => {
    const { auth, fields } = accountForRoute(context)
    if (auth === undefined) return context.notFound()
    const next = parseNext(context.req.query('next'))
    if (fields.caller !== undefined) return next ? redirect(context, `./${next}`) : sendPage(context, parts)
    throw new MirrorError('CREDENTIALS_MISSING', 'sign in with any user name, and your token as the password', {})
  })
  routes.get('/sso', (context) => {
    accountForRoute(context)
    const login = browserLogin()
    return login ? beginSignIn(context, login, baseUrlOf(context, publicUrl)) : context.notFound()
  })
  routes.get('/callback', async (context) => {
    const login = browserLogin()
    if (login === undefined) return await context.notFound()
    const session = sessions.find(getCookie(context, SESSION_COOKIE) ?? '', login.accounts)
    if (session && !isPending(context)) return redirect(context, './')
    const { account, holder, next, isSecure } = await finishSignIn(context, login)
    setCookie(context, SESSION_COOKIE, sessions.start(account, holder), { lifetimeMs: SESSION_MS, isSecure })
    return redirect(context, `./${next}`)
  })
  routes.get('/sign-out', (context) => {
    accountForRoute(context)
    const cookie = getCookie(context, SESSION_COOKIE)
    if (cookie && context.req.header('sec-fetch-site') !== 'cross-site') {
      if (sessions.find(cookie, browserLogin()?.accounts ?? [])) sessions.end(cookie)
      setCookie(context, SESSION_COOKIE, '', { lifetimeMs: 0, isSecure: false })
    }
    return redirect(context, './')
  })
  return routes
}
