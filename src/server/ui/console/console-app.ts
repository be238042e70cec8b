import type { IncomingMessage } from 'node:http'
import { type Context, Hono } from 'hono'
import { html } from 'hono/html'
import { MirrorError } from '../../../base/errors.ts'
import type { AdminEnv } from '../../admin/admin-env.ts'
import { auditChanges } from '../../admin/audited.ts'
import type { Operations } from '../../admin/operations.ts'
import { attributeTo, roleSettingOf } from '../../admin/operators.ts'
import { limitBodies } from '../../admin/request-limits.ts'
import { requestInvalid } from '../../admin/request-problems.ts'
import { accountForRoute, exchangeOf } from '../../http/requests/exchange.ts'
import { isSame } from '../../http/requests/sessions.ts'
import { parseNext, redirect } from '../../http/requests/single-sign-on.ts'
import { type HtmlPage, reportError, sendHtml, sendText } from '../../http/routes/page-routes.ts'
import type { Catalog } from '../../operations/catalog/catalog.ts'
import { errorNotice, heading } from '../elements.ts'
import { identitiesPage, policiesPage, tokensPage } from './access-pages.ts'
import type { Action } from './action.ts'
import { auditPage } from './audit-page.ts'
import { callerPage } from './caller-page.ts'
import { ConsoleSignIn, type ConsoleSignInParts } from './console-sign-in.ts'
import {
  type ConsolePage,
  type ConsoleVisit,
  mayChange,
  renderConsolePage,
  renderConsoleSignIn,
} from './console-visit.ts'
import { ITEM_ACTIONS } from './item-actions.ts'
import { itemPage } from './item-page.ts'
import { itemsPage } from './items-page.ts'
import { cancelJob, jobPage, jobsPage } from './job-pages.ts'
import { overviewPage } from './overview-page.ts'
import { pinSetPage, pinsPage } from './pin-pages.ts'
import { searchPage } from './search-page.ts'
import { usageCsv, usagePage } from './usage-page.ts'
import { dismissWanted, wantedPage } from './wanted-page.ts'
import { warmAction } from './warm-form.ts'

const MAX_SIGN_IN_BYTES = 8_192
const PAGES: Readonly<Record<string, (visit: ConsoleVisit) => Promise<ConsolePage>>> = {
  '': overviewPage,
  items: itemsPage,
  item: itemPage,
  search: searchPage,
  caller: callerPage,
  usage: usagePage,
  wanted: wantedPage,
  jobs: jobsPage,
  job: jobPage,
  pins: pinsPage,
  'pin-set': pinSetPage,
  policies: policiesPage,
  identities: identitiesPage,
  tokens: tokensPage,
  audit: auditPage,
}
const ACTIONS: Readonly<Record<string, Action>> = {
  ...ITEM_ACTIONS,
  warm: warmAction,
  cancel: cancelJob,
  dismiss: dismissWanted,
}

export interface ConsoleParts extends ConsoleSignInParts {
  readonly operations: Operations
  readonly catalog: Catalog
  readonly defaultOrigin: string
  readonly version: string
}

/** `next` is the page that a visitor without a session wants. */
type ConsoleEnv = AdminEnv & { Variables: { visit?: ConsoleVisit; next?: string } }

/** The operator console below `/console/`. Only signing in works without a session. */
export function createConsoleApp(parts: ConsoleParts): Hono<ConsoleEnv> {
  const signIn = new ConsoleSignIn<ConsoleEnv>(parts)
  const hasSso = () => parts.browserLogin() !== undefined
  const app = new Hono<ConsoleEnv>({ strict: true })
  for (const path of ['/', '/console']) app.get(path, (context) => redirect(context, 'console/'))
  // Pages link to each other with relative URLs, which would break after a trailing slash.
  app.all('/console/:page/', (context) =>
    redirect(context, `../${context.req.param('page')}${new URL(context.req.url).search}`, 308),
  )
  app.post('/console/sign-in', (context) => signInWithToken(context, signIn))
  app.get('/console/sso', (context) => signIn.beginAtProvider(context))
  app.get('/console/callback', (context) => signIn.finishAtProvider(context))
  app.use(async (context, next) => {
    const { incoming } = context.env
    const url = new URL(context.req.url)
    const session = signIn.find(context)
    if (session === undefined) {
      exchangeOf(incoming).route = 'refused'
      // Do not return to a POST target after sign-in, because the form's fields would be lost.
      const returnTo = context.req.method === 'POST' ? '' : url.pathname.slice('/console/'.length) + url.search
      return send(context, { ...renderConsoleSignIn({ next: returnTo, hasSso: hasSso() }), status: 401 })
    }
    attributeTo(incoming, session.operator)
    exchangeOf(incoming).fields.operator = session.operator.name
    const request = { url, signal: context.req.raw.signal, report: (error: unknown) => reportError(incoming, error) }
    context.set('visit', { ...parts, ...session, ...request, now: parts.now() })
    return await next()
  })
  const limit = limitBodies()
  for (const [name, render] of Object.entries(PAGES))
    app.get(`/console/${name}`, async (context) => show(context, await render(visitOf(context))))
  app.get('/console/usage-csv', async (context) =>
    sendText(context, await usageCsv(visitOf(context)), {
      'Content-Type': 'text/csv; charset=utf-8; header=present',
      'Content-Disposition': 'attachment; filename="terramirror-usage.csv"',
    }),
  )
  app.post('/console/sign-out', limit, async (context) => {
    await readForm(context)
    return signIn.end(context)
  })
  for (const [name, action] of Object.entries(ACTIONS)) addAction(app, name, action, { ...parts, limit })
  app.notFound(() => {
    throw new MirrorError('ROUTE_NOT_FOUND', 'the console has no such page', { baseUrl: '/console/' })
  })
  app.onError((error, context) => {
    const problem = reportError(context.env.incoming, error)
    const { visit, next = '' } = context.var
    const main = html`${heading('The request failed')}${errorNotice(problem)}`
    const page = visit
      ? renderConsolePage(visit, { title: 'Error', main })
      : renderConsoleSignIn({ next, hasSso: hasSso() }, problem)
    return send(context, { ...page, status: problem.status })
  })
  return app
}

/** An action has a preview, by GET or by a POST to `NAME-preview`, and is carried out by a POST. */
function addAction(
  app: Hono<ConsoleEnv>,
  name: string,
  action: Action,
  parts: ConsoleParts & { limit: ReturnType<typeof limitBodies> },
): void {
  const { preview, run, auditName } = action
  const requireWriteRole = (context: Context<ConsoleEnv>): ConsoleVisit => {
    const visit = visitOf(context)
    if (mayChange(visit)) return visit
    const message = `${visit.operator.name} has the role ${visit.operator.role}, and this needs the role write (${roleSettingOf(visit.operator)})`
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
  const audited = auditChanges({ ...parts, findAction: () => auditName })
  app.post(`/console/${name}`, parts.limit, audited, async (context) => {
    const change = { target: '', isChange: true }
    context.set('change', change)
    const result = await run(requireWriteRole(context), await readForm(context), change)
    return typeof result === 'string' ? redirect(context, result) : show(context, result)
  })
}

async function signInWithToken(context: Context<ConsoleEnv>, signIn: ConsoleSignIn<ConsoleEnv>): Promise<Response> {
  const { incoming } = context.env
  accountForRoute(context)
  assertSameOrigin(incoming)
  if (!(Number(incoming.headers['content-length']) <= MAX_SIGN_IN_BYTES))
    throw requestInvalid(['body: too large for a token'])
  const form = new URLSearchParams(await context.req.text())
  const next = parseNext(form.get('next'))
  context.set('next', next)
  return signIn.withToken(context, form.get('token')?.trim() ?? '', next)
}

/** The fields of a form that this console has rendered for this session. @throws MirrorError `REQUEST_INVALID` */
async function readForm(context: Context<ConsoleEnv>): Promise<URLSearchParams> {
  assertSameOrigin(context.env.incoming)
  const form = new URLSearchParams(await context.req.text())
  if (isSame(form.get('csrf') ?? '', visitOf(context).csrfToken)) return form
  throw requestInvalid(['the form belongs to another session; reload the page and try again'])
}

function assertSameOrigin({ headers }: IncomingMessage): void {
  // A reverse proxy may replace `Host`, but no page can set `Sec-Fetch-Site`.
  const site = headers['sec-fetch-site']
  const origin = URL.parse(headers.origin ?? '')
  if (origin !== null && (site === undefined ? origin.host === headers.host : site === 'same-origin')) return
  throw requestInvalid(['Origin: the form was not sent from this console'])
}

function visitOf(context: Context<ConsoleEnv>): ConsoleVisit {
  accountForRoute(context)
  const { visit } = context.var
  if (visit === undefined) throw new Error('this request has no session')
  return visit
}

function show(context: Context<ConsoleEnv>, page: ConsolePage): Response {
  return send(context, renderConsolePage(visitOf(context), page))
}

function send(context: Context<ConsoleEnv>, page: HtmlPage): Response {
  // With `no-referrer`, browsers would send forms with `Origin: null`.
  const challenge = page.status === 401 ? { 'WWW-Authenticate': 'Bearer realm="Terramirror"' } : {}
  return sendHtml(context, page, { 'Referrer-Policy': 'same-origin', ...challenge })
}
