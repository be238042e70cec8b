import type { IncomingMessage } from 'node:http'
import { type Context, Hono } from 'hono'
import { accepts } from 'hono/accepts'
import type { ContentfulStatusCode } from 'hono/utils/http-status'
import { nameOf } from '../../../base/token-holder.ts'
import type { BrowserLogin } from '../../access/gate.ts'
import type { View } from '../../mirror/view.ts'
import { baseUrlOf } from '../requests/base-url.ts'
import { viewOf } from '../requests/caller.ts'
import { accountForRoute, exchangeOf, type HttpEnv } from '../requests/exchange.ts'
import { nextQueryOf } from '../requests/single-sign-on.ts'
import { type ErrorDocument, errorDocument, errorResponse } from '../responses/error-response.ts'
import { currentPath, type Manual, OTHER_FILES } from './manual.ts'
import { limitViews } from './view-limit.ts'

/** What is wrong with the path that a browser requested, and the right base URL for clients. */
export interface WrongPath {
  /** The path is a base URL, which only clients can use; or nothing is there. */
  readonly kind: 'base-url' | 'nothing-here'
  readonly baseUrl: string
}

export interface PageVisit {
  /** Where clients reach this mirror; ends with `/`. */
  readonly baseUrl: URL
  readonly wrongPath?: WrongPath
  readonly view: View
  /** Set if the mirror has `auth`. */
  readonly auth: Visitor | undefined
}

/** Who is looking at a page. */
export interface Visitor {
  /** The name of the token or identity. Undefined for anonymous visitors. */
  readonly caller: string | undefined
  /** Set for a person who signed in at the OIDC provider. */
  readonly user?: string | undefined
  /** Makes a link to `sign-in` return to this page. */
  readonly nextQuery?: string
}

/** A request for a page of the catalog or the manual. */
export interface BrowseVisit extends PageVisit {
  /** As requested, still percent-encoded. Only its path and query count. */
  readonly url: URL
  /** Logs an error with the request, and returns what the visitor may know about it. */
  readonly report: (error: unknown) => ErrorDocument & { readonly status: number }
}

/** HTML, and a content security policy that allows only the page's own script and style. */
export interface HtmlPage {
  readonly html: string
  readonly contentSecurityPolicy: string
  /** Default 200. */
  readonly status?: number
}

/** The pages for people. `src/server/ui` renders them; this directory does not know what they look like. */
export interface Pages {
  setup(visit: PageVisit): HtmlPage
  catalog(visit: BrowseVisit): Promise<HtmlPage>
  /** `path` is that of a Markdown file, or `docs/` for the index and the search. Undefined if there is no such page. */
  manual(path: string, visit: BrowseVisit): Promise<HtmlPage | undefined>
  /** `links` is set if the visitor can sign in at an OIDC provider. */
  signIn(denial: ErrorDocument, links?: Readonly<Record<'home' | 'sso' | 'token', string>>): HtmlPage
}

export interface PageParts {
  /** Loads their code at the first call. */
  readonly pages: () => Promise<Pages>
  readonly manual: Manual
  /** Undefined without `auth.login.browser`. */
  readonly browserLogin: () => BrowserLogin | undefined
  /** The CA certificate that clients must trust (PEM), if the mirror created it. */
  readonly caPem: () => string | undefined
  /** That CA certificate, together with the public roots. */
  readonly readCaBundle: () => Promise<string | undefined>
  readonly publicUrl: string | undefined
}

const MEDIA_TYPES: Readonly<Record<string, string>> = { png: 'image/png', svg: 'image/svg+xml' }

/** `/` (the setup page), `/browse/` (the catalog), the certificates to trust, and the documentation by its paths. */
export function createPageRoutes(parts: PageParts): Hono<HttpEnv> {
  const routes = new Hono<HttpEnv>()
  routes.get('/', (context) => {
    accountForRoute(context)
    return sendPage(context, parts)
  })
  routes.get('/ca.pem', (context) => {
    accountForRoute(context)
    return sendPem(context, 'ca.pem', parts.caPem())
  })
  routes.get('/ca-bundle.pem', async (context) => {
    accountForRoute(context)
    return sendPem(context, 'ca-bundle.pem', await parts.readCaBundle())
  })
  routes.use('/browse/modules/:host/*', limitViews())
  routes.get('/browse/*', async (context) => {
    accountForRoute(context)
    return sendHtml(context, await (await parts.pages()).catalog(toBrowsePageRequest(context, parts)))
  })
  for (const route of ['/docs/*', ...OTHER_FILES.map((path) => `/${path}`)]) {
    routes.get(route, (context) => {
      accountForRoute(context)
      return sendManual(context, parts)
    })
  }
  return routes
}

/** Browsers get Markdown as a rendered page. Other clients get the file itself. */
async function sendManual(context: Context<HttpEnv>, parts: PageParts): Promise<Response> {
  const path = context.req.path.slice(1)
  const vary = { Vary: 'Accept' }
  if (isBrowser(context)) {
    const current = path === 'docs' ? 'docs/' : currentPath(path)
    if (current !== path) return redirectBrowser(context, parts, current)
    const page = await (await parts.pages()).manual(path, toBrowsePageRequest(context, parts))
    if (page !== undefined) return sendHtml(context, page, vary)
  }
  const file = await parts.manual.read(path === 'docs/' ? 'README.md' : path)
  if (file === undefined) return await context.notFound()
  return sendText(context, file, {
    ...vary,
    'Content-Type': MEDIA_TYPES[path.slice(-3)] ?? 'text/plain; charset=utf-8',
  })
}

/** `path` is below the base URL. */
export function redirectBrowser(context: Context<HttpEnv>, { publicUrl }: PageParts, path: string): Response {
  return sendText(context, '', { Location: baseUrlOf(context, publicUrl).href + path, Vary: 'Accept' }, 302)
}

/** Responds to a failed request. After a 401 or a failed sign-in, a browser gets a page on how to sign in. */
export async function sendError(context: Context<HttpEnv>, parts: PageParts, error: unknown): Promise<Response> {
  const exchange = exchangeOf(context.env.incoming)
  const { status, reasonPhrase, headers, body } = errorResponse(error, exchange.id, exchange)
  context.env.outgoing.statusMessage = reasonPhrase
  const isSignIn = status === 401 || ['/sso', '/callback'].includes(exchange.route)
  if (!isSignIn || !isBrowser(context)) return new Response(body, { status, headers })
  const home = baseUrlOf(context, parts.publicUrl).href
  const next = nextQueryOf(context)
  const links = parts.browserLogin() && {
    home,
    sso: `${home}sso${next}`,
    token: `${home}sign-in${next}${next ? '&' : '?'}token`,
  }
  const page = (await parts.pages()).signIn(errorDocument(error, exchange.id), links)
  // The challenge for Basic opens the password dialog, which would cover the page.
  const challenge =
    links && context.req.query('token') === undefined ? 'Bearer realm="Terramirror"' : headers['WWW-Authenticate']
  return sendHtml(
    context,
    { ...page, status },
    { ...(status === 401 && { 'WWW-Authenticate': challenge }), Vary: 'Accept' },
  )
}

/** Responds to every request with the error of its exchange. It serves browsers that were denied access. */
export function createDenialApp(parts: PageParts): Hono<HttpEnv> {
  return new Hono<HttpEnv>().all('*', (context) => sendError(context, parts, exchangeOf(context.env.incoming).error))
}

/** True if the client prefers HTML to JSON: a browser. */
export function isBrowser(context: Context<HttpEnv>): boolean {
  const supports = ['application/json', 'text/html']
  return accepts(context, { header: 'Accept', supports, default: 'application/json' }) === 'text/html'
}

/** Sends the setup page; with `wrongPath` as a 404. HEAD gets the same headers. */
export async function sendPage(context: Context<HttpEnv>, parts: PageParts, wrongPath?: WrongPath): Promise<Response> {
  const page = (await parts.pages()).setup({ ...toPageRequest(context, parts), ...(wrongPath && { wrongPath }) })
  if (wrongPath === undefined) return sendHtml(context, page)
  return sendHtml(context, { ...page, status: 404 }, { Vary: 'Accept', 'Terramirror-Cache': 'negative' })
}

/** Sends a page with the headers that keep other sites and caches away from it. */
export function sendHtml(
  context: Pick<Context, 'body'>,
  page: HtmlPage,
  headers: Record<string, string> = {},
): Response {
  const own = {
    'Content-Type': 'text/html; charset=utf-8',
    'Content-Security-Policy': page.contentSecurityPolicy,
    'X-Frame-Options': 'DENY',
  }
  return sendText(context, page.html, { ...own, ...headers }, page.status)
}

/** Logs an error with its request, and returns what a page may show of it. */
export function reportError(incoming: IncomingMessage, error: unknown): ReturnType<BrowseVisit['report']> {
  const exchange = exchangeOf(incoming)
  exchange.error = error instanceof Error ? error : new Error(String(error))
  const { status, body } = errorResponse(error, exchange.id, exchange)
  return { ...(JSON.parse(body) as ErrorDocument), status }
}

function toPageRequest(context: Context<HttpEnv>, { publicUrl }: PageParts): PageVisit {
  const { auth, fields, caller } = exchangeOf(context.env.incoming)
  const visitor = {
    caller: fields.caller,
    user: caller?.hasSession ? nameOf(fields) : undefined,
    nextQuery: nextQueryOf(context),
  }
  return { baseUrl: baseUrlOf(context, publicUrl), view: viewOf(context), auth: auth && visitor }
}

function toBrowsePageRequest(context: Context<HttpEnv>, parts: PageParts): BrowseVisit {
  const report = (error: unknown) => reportError(context.env.incoming, error)
  return { ...toPageRequest(context, parts), url: new URL(context.req.url), report }
}

function sendPem(context: Context<HttpEnv>, name: string, pem: string | undefined): Response | Promise<Response> {
  if (pem === undefined) return context.notFound()
  return sendText(context, pem, {
    'Content-Type': 'application/x-pem-file',
    'Content-Disposition': `attachment; filename="${name}"`,
  })
}

/** Sends a body that browsers neither cache nor MIME-sniff. */
export function sendText(
  context: Pick<Context, 'body'>,
  body: string | Buffer<ArrayBuffer>,
  headers: Record<string, string>,
  status = 200,
): Response {
  return context.body(body, status as ContentfulStatusCode, {
    'Content-Length': String(Buffer.byteLength(body)),
    'Cache-Control': 'no-store',
    'X-Content-Type-Options': 'nosniff',
    'Referrer-Policy': 'no-referrer',
    ...headers,
  })
}
