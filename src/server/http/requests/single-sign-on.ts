import type { Context } from 'hono'
import { getCookie } from 'hono/cookie'
import { z } from 'zod'
import { MirrorError } from '../../../base/errors.ts'
import { parseJson } from '../../../base/json.ts'
import type { BrowserLogin, SignedInUser } from '../../access/caller-authenticator.ts'
import { type HonoNodeEnv, recordMatchedRoute } from './request-log-context.ts'

/** Each attempt has its own cookie, named after its `state`, so that several tabs can sign in concurrently. */
const PENDING_COOKIE = 'terramirror-sso-'
/** More of these cookies could exceed a reverse proxy's limit for headers, which would block every page. */
const MAX_PENDING = 8
const PENDING_MS = 15 * 60_000
/** A relative URL that stays in the current directory: it has no scheme, no leading slash and no dot segment. */
const SAFE_NEXT_PAGE = /^(?!sign-|sso|callback)(?!.*(?:\.|%2e){2}(?:[/?]|$))[a-z][\w./%+~-]*(?:\?[!-~]*)?$/i
const MAX_NEXT_LENGTH = 500

const PendingSignInSchema = z.object({
  state: z.string(),
  nonce: z.string(),
  verifier: z.string(),
  redirectUri: z.url({ protocol: /^https?$/ }),
  next: z.string(),
})

/**
 * Redirects a browser to the OIDC provider, which returns it to `callback` in `directory`. The state for
 * `finishBrowserSignIn` is stored in the browser, so that any replica can continue.
 * @throws MirrorError `UPSTREAM_*`
 */
export async function beginBrowserSignIn<Env extends HonoNodeEnv>(
  context: Context<Env>,
  login: BrowserLogin,
  directory: URL,
): Promise<Response> {
  const { url, pending } = await login.begin(new URL('callback', directory).href)
  const value = Buffer.from(
    JSON.stringify({ ...pending, next: parseReturnToPath(context.req.query('next')) }),
  ).toString('base64url')
  const isSecure = directory.protocol === 'https:'
  // Browsers send the oldest cookies first.
  const earlier = Object.keys(getCookie(context)).filter((name) => name.startsWith(PENDING_COOKIE))
  for (const name of earlier.slice(0, 1 - MAX_PENDING))
    setHttpOnlyCookie(context, name, '', { lifetimeMs: 0, isSecure })
  setHttpOnlyCookie(context, PENDING_COOKIE + pending.state, value, { lifetimeMs: PENDING_MS, isSecure })
  return sendNoStoreRedirect(context, url.href)
}

/**
 * Returns who signed in, and the page that they requested. `isSecure` is whether the browser uses HTTPS.
 * @throws MirrorError `SIGN_IN_FAILED`, and the same errors as `BrowserLogin.finish`
 */
export async function finishBrowserSignIn<Env extends HonoNodeEnv>(
  context: Context<Env>,
  login: BrowserLogin,
): Promise<SignedInUser & { next: string; isSecure: boolean }> {
  const { fields } = recordMatchedRoute(context)
  const pending = readPendingSignIn(context)
  if (pending === undefined) {
    const message = 'this sign-in was not started in this browser, is already complete, or took too long; sign in again'
    throw new MirrorError('SIGN_IN_FAILED', message, {})
  }
  const isSecure = pending.redirectUri.startsWith('https:')
  setHttpOnlyCookie(context, namePendingCookie(context), '', { lifetimeMs: 0, isSecure })
  const signedIn = await login.finish(pending, new URL(context.req.url).search)
  Object.assign(fields, { caller: signedIn.account.name }, signedIn.holder)
  return { ...signedIn, next: parseReturnToPath(pending.next), isSecure }
}

/** False if a browser returns from a sign-in that is over, as it does after the back button or from a bookmark. */
export function hasPendingBrowserSignIn(context: Context): boolean {
  return namePendingCookie(context) in getCookie(context)
}

/** The page that a step of signing in leads to in the end. Empty if the browser has dropped its pending sign-in. */
export function findPageAfterSignIn(context: Context): string {
  const isCallback = context.req.path.endsWith('/callback')
  return parseReturnToPath(isCallback ? readPendingSignIn(context)?.next : context.req.query('next'))
}

function readPendingSignIn(context: Context): z.infer<typeof PendingSignInSchema> | undefined {
  const name = namePendingCookie(context)
  const cookie = /^[\w-]+$/.test(name) ? getCookie(context, name) : undefined
  return PendingSignInSchema.safeParse(parseJson(Buffer.from(cookie ?? '', 'base64url'))).data
}

function namePendingCookie({ req }: Context): string {
  return PENDING_COOKIE + req.query('state')
}

/**
 * A query string with the page to open after signing in: the one that a step of signing in leads to, or else this
 * request's own page. Empty if there is no such page.
 */
export function formatReturnToQuery(context: Context): string {
  const { pathname, search } = new URL(context.req.url)
  const isSigningIn = ['/sign-in', '/sso', '/callback'].includes(pathname)
  const next = isSigningIn ? findPageAfterSignIn(context) : parseReturnToPath(pathname.slice(1) + search)
  return next && `?${new URLSearchParams({ next })}`
}

/** The page to open after signing in. Empty, which means the start page, if the text is not a safe relative URL. */
export function parseReturnToPath(text: string | null | undefined): string {
  return text && text.length <= MAX_NEXT_LENGTH && SAFE_NEXT_PAGE.test(text) ? text : ''
}

/** Without `Path`, the cookie belongs to the directory of the request, under any prefix of a reverse proxy. */
export function setHttpOnlyCookie(
  context: Pick<Context, 'header'>,
  name: string,
  value: string,
  { lifetimeMs, isSecure }: { lifetimeMs: number; isSecure: boolean },
): void {
  const cookie = `${name}=${value}; Max-Age=${Math.ceil(lifetimeMs / 1_000)}; HttpOnly; SameSite=Lax${isSecure ? '; Secure' : ''}`
  context.header('Set-Cookie', cookie, { append: true })
}

export function sendNoStoreRedirect<Env extends HonoNodeEnv>(
  context: Context<Env>,
  location: string,
  status: 303 | 308 = 303,
): Response {
  recordMatchedRoute(context)
  return context.body(null, status, { Location: location, 'Cache-Control': 'no-store' })
}
