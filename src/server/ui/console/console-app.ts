import { type Context, Hono } from 'hono'
import { html } from 'hono/html'
import { MirrorError } from '../../../base/errors.ts'
import type { AdminHonoEnv } from '../../admin/admin-env.ts'
import { createAuditMiddleware, redactPasswordInNamePrefix } from '../../admin/audit-middleware.ts'
import type { AdminOperations } from '../../admin/operations.ts'
import { describeOperatorRoleSource, setRequestOperator } from '../../admin/operators.ts'
import { limitRequestBodies } from '../../admin/request-limits.ts'
import { createInvalidRequestError } from '../../admin/request-problems.ts'
import { getRequestLogContext, recordMatchedRoute } from '../../http/requests/request-log-context.ts'
import { findPageAfterSignIn, parseReturnToPath, sendNoStoreRedirect } from '../../http/requests/single-sign-on.ts'
import { type HtmlPageResponse, recordPageError, sendHtml, sendNoStoreBody } from '../../http/routes/page-routes.ts'
import type { Catalog } from '../../operations/catalog/catalog.ts'
import { renderErrorNotice, renderPageHeading } from '../elements.ts'
import { renderOidcIdentitiesPage, renderPoliciesPage, renderTokensPage } from './access-pages.ts'
import type { ConsoleAction } from './action.ts'
import { renderAuditPage } from './audit-page.ts'
import { renderCallerPage } from './caller-page.ts'
import { assertSameOrigin, findPageOfForm, readConsoleForm, toConsolePath } from './console-forms.ts'
import {
  buildConsoleUrl,
  type ConsolePageContext,
  hasWriteRole,
  type RenderedConsolePage,
  renderConsolePage,
  renderConsoleSignIn,
} from './console-page.ts'
import { ConsoleSignIn, type ConsoleSignInParts } from './console-sign-in.ts'
import { CONSOLE_ITEM_ACTIONS } from './item-actions.ts'
import { renderItemPage } from './item-page.ts'
import { renderItemListPage } from './items-page.ts'
import { cancelJobConsoleAction, renderJobListPage, renderJobPage } from './job-pages.ts'
import type { KnownError } from './known-errors.ts'
import { renderOverviewPage } from './overview-page.ts'
import { renderPinSetListPage, renderPinSetPage } from './pin-pages.ts'
import { renderConsoleSearchPage } from './search-page.ts'
import { toSearchQuery } from './search-text.ts'
import { SentForms } from './sent-forms.ts'
import { buildUsageCsv, renderUsagePage } from './usage-page.ts'
import { dismissWantedEntryConsoleAction, renderWantedListPage } from './wanted-page.ts'
import { warmCacheConsoleAction } from './warm-form.ts'

const MAX_SIGN_IN_BYTES = 8_192
const PAGES: Readonly<Record<string, (context: ConsolePageContext) => Promise<RenderedConsolePage>>> = {
  '': renderOverviewPage,
  items: renderItemListPage,
  item: renderItemPage,
  search: renderConsoleSearchPage,
  caller: renderCallerPage,
  usage: renderUsagePage,
  wanted: renderWantedListPage,
  jobs: renderJobListPage,
  job: renderJobPage,
  pins: renderPinSetListPage,
  'pin-set': renderPinSetPage,
  policies: renderPoliciesPage,
  identities: renderOidcIdentitiesPage,
  tokens: renderTokensPage,
  audit: renderAuditPage,
}
const ACTIONS: Readonly<Record<string, ConsoleAction>> = {
  ...CONSOLE_ITEM_ACTIONS,
  warm: warmCacheConsoleAction,
  cancel: cancelJobConsoleAction,
  dismiss: dismissWantedEntryConsoleAction,
}

export interface ConsoleParts extends ConsoleSignInParts {
  readonly operations: AdminOperations
  readonly catalog: Catalog
  readonly knownErrors: readonly KnownError[]
  readonly defaultOrigin: string
  /** Finds `ConsolePageContext.mirrorUrl` from the host name at which the browser reached the console. */
  readonly findMirrorUrl: (hostname: string) => string
  readonly version: string
}

/** `next` is the page that a visitor without a session wants. */
type ConsoleEnv = AdminHonoEnv & { Variables: { pageContext?: ConsolePageContext; next?: string } }

/** The operator console below `/console/`. Only signing in works without a session. */
export function createConsoleApp(parts: ConsoleParts): Hono<ConsoleEnv> {
  const signIn = new ConsoleSignIn<ConsoleEnv>(parts)
  const hasSso = () => parts.browserLogin() !== undefined
  const app = new Hono<ConsoleEnv>({ strict: true })
  for (const path of ['/', '/console']) app.get(path, (context) => sendNoStoreRedirect(context, 'console/'))
  // Pages link to each other with relative URLs, which would break after a trailing slash.
  app.all('/console/:page/', (context) =>
    sendNoStoreRedirect(context, `../${context.req.param('page')}${new URL(context.req.url).search}`, 308),
  )
  app.post('/console/sign-in', (context) => signInWithToken(context, signIn))
  app.on('GET', ['/console/sso', '/console/callback'], (context, next) => {
    context.set('next', findPageAfterSignIn(context))
    return next()
  })
  app.get('/console/sso', (context) => signIn.beginAtProvider(context))
  app.get('/console/callback', (context) => signIn.finishAtProvider(context))
  app.use(async (context, next) => {
    const { incoming } = context.env
    const url = new URL(context.req.url)
    const session = signIn.find(context)
    if (session === undefined) {
      getRequestLogContext(incoming).route = 'refused'
      const hasLostForm = context.req.method === 'POST' && url.pathname !== '/console/sign-out'
      const returnTo = context.req.method === 'POST' ? findPageOfForm(incoming) : toConsolePath(url)
      return send(context, { ...renderConsoleSignIn({ next: returnTo, hasSso: hasSso(), hasLostForm }), status: 401 })
    }
    setRequestOperator(incoming, session.operator)
    getRequestLogContext(incoming).fields.operator = session.operator.name
    const request = {
      url,
      mirrorUrl: parts.findMirrorUrl(url.hostname),
      signal: context.req.raw.signal,
      report: (error: unknown) => recordPageError(incoming, error),
    }
    context.set('pageContext', { ...parts, ...session, ...request, now: parts.now() })
    return await next()
  })
  const limit = limitRequestBodies()
  const sentForms = new SentForms()
  for (const [name, render] of Object.entries(PAGES))
    app.get(`/console/${name}`, async (context) => show(context, await render(getPageContext(context))))
  app.get('/console/sign-in', (context) => sendNoStoreRedirect(context, './'))
  app.get('/console/usage-csv', async (context) =>
    sendNoStoreBody(context, await buildUsageCsv(getPageContext(context)), {
      'Content-Type': 'text/csv; charset=utf-8; header=present',
      'Content-Disposition': 'attachment; filename="terramirror-usage.csv"',
    }),
  )
  app.post('/console/search', limit, async (context) => {
    const sent = new URLSearchParams(await context.req.text()).get('q') ?? ''
    const q = await toSearchQuery(getPageContext(context), sent)
    return sendNoStoreRedirect(context, buildConsoleUrl('search', { q }))
  })
  app.post('/console/sign-out', limit, async (context) => {
    await readForm(context)
    return signIn.end(context)
  })
  for (const [name, action] of Object.entries(ACTIONS)) addAction(app, name, action, { ...parts, limit, sentForms })
  app.notFound(() => {
    throw new MirrorError('ROUTE_NOT_FOUND', 'the console has no such page', { baseUrl: '/console/' })
  })
  app.onError((error, context) => {
    const problem = recordPageError(context.env.incoming, error)
    const { pageContext, next = '' } = context.var
    const main = html`${renderPageHeading('The request failed')}${renderErrorNotice(problem)}`
    const page = pageContext
      ? renderConsolePage(pageContext, { title: 'Error', main })
      : renderConsoleSignIn({ next, hasSso: hasSso() }, problem)
    return send(context, { ...page, status: problem.status })
  })
  return app
}

/** An action has a preview, by GET or by a POST to `NAME-preview`, and is carried out by a POST. */
function addAction(
  app: Hono<ConsoleEnv>,
  name: string,
  action: ConsoleAction,
  parts: ConsoleParts & { limit: ReturnType<typeof limitRequestBodies>; sentForms: SentForms },
): void {
  const { preview, run, auditName } = action
  const requireWriteRole = (context: Context<ConsoleEnv>): ConsolePageContext => {
    const pageContext = getPageContext(context)
    if (hasWriteRole(pageContext)) return pageContext
    const message = `${pageContext.operator.name} has the role ${pageContext.operator.role}, and this needs the role write (${describeOperatorRoleSource(pageContext.operator)})`
    throw new MirrorError('ROLE_INSUFFICIENT', message, {})
  }
  if (preview !== undefined) {
    app.get(`/console/${name}`, async (context) =>
      show(context, await preview(requireWriteRole(context), new URL(context.req.url).searchParams)),
    )
    app.post(`/console/${name}-preview`, parts.limit, async (context) =>
      show(context, await preview(requireWriteRole(context), await readForm(context))),
    )
  }
  const audited = createAuditMiddleware(parts.audit, () => ({ action: auditName, target: '' }))
  app.post(`/console/${name}`, parts.limit, audited, async (context) => {
    const { change } = context.var
    const form = await readForm(context)
    // An action names its target only when it begins, which a denied or invalid one never does.
    change.target = redactPasswordInNamePrefix(form.get('q') ?? form.get('id') ?? '')
    const pageContext = requireWriteRole(context)
    const { result, isRepeat } = await parts.sentForms.runOnce(context, form, () => run(pageContext, form, change))
    if (isRepeat) change.discard()
    return typeof result === 'string' ? sendNoStoreRedirect(context, result) : show(context, result)
  })
}

async function signInWithToken(context: Context<ConsoleEnv>, signIn: ConsoleSignIn<ConsoleEnv>): Promise<Response> {
  const { incoming } = context.env
  recordMatchedRoute(context)
  assertSameOrigin(incoming)
  if (!(Number(incoming.headers['content-length']) <= MAX_SIGN_IN_BYTES))
    throw createInvalidRequestError(['body: too large for a token'])
  const form = new URLSearchParams(await context.req.text())
  const next = parseReturnToPath(form.get('next'))
  context.set('next', next)
  return signIn.withToken(context, form.get('token')?.trim() ?? '', next)
}

function readForm(context: Context<ConsoleEnv>): Promise<URLSearchParams> {
  return readConsoleForm(context, getPageContext(context))
}

function getPageContext(context: Context<ConsoleEnv>): ConsolePageContext {
  recordMatchedRoute(context)
  const { pageContext } = context.var
  if (pageContext === undefined) throw new Error('this request has no session')
  return pageContext
}

function show(context: Context<ConsoleEnv>, page: RenderedConsolePage): Response {
  return send(context, renderConsolePage(getPageContext(context), page))
}

function send(context: Context<ConsoleEnv>, page: HtmlPageResponse): Response {
  // With `no-referrer`, browsers would send forms with `Origin: null`.
  const challenge = page.status === 401 ? { 'WWW-Authenticate': 'Bearer realm="Terramirror"' } : {}
  return sendHtml(context, page, { 'Referrer-Policy': 'same-origin', ...challenge })
}
