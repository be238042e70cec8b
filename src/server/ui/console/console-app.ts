import type { IncomingMessage } from 'node:http'
import type { TLSSocket } from 'node:tls'
import { type Context, Hono } from 'hono'
import { getCookie } from 'hono/cookie'
import { html } from 'hono/html'
import { MirrorError } from '../../../base/errors.ts'
import type { AdminEnv } from '../../admin/admin-env.ts'
import type { AuditLog } from '../../admin/audit-log.ts'
import { auditChanges, clientOf } from '../../admin/audited.ts'
import type { Operations } from '../../admin/operations.ts'
import { attributeTo, type Operators } from '../../admin/operators.ts'
import { limitBodies } from '../../admin/request-limits.ts'
import { requestInvalid } from '../../admin/request-problems.ts'
import { isSame, mayUseConsole, SESSION_MS, Sessions } from '../../admin/sessions.ts'
import { accountForRoute, exchangeOf } from '../../http/exchange.ts'
import { type HtmlPage, reportError, sendHtml } from '../../http/page-routes.ts'
import type { AdminObserver } from '../../metrics/admin-metrics.ts'
import type { Catalog } from '../../operations/catalog/catalog.ts'
import { errorNotice, heading } from '../elements.ts'
import type { Action } from './action.ts'
import { callerPage } from './caller-page.ts'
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
import { searchPage } from './search-page.ts'
import { usagePage } from './usage-page.ts'
import { warmAction } from './warm-form.ts'

const COOKIE = 'terramirror-console'
const MAX_SIGN_IN_BYTES = 8_192
const PAGES: Readonly<Record<string, (visit: ConsoleVisit) => Promise<ConsolePage>>> = {
  '': overviewPage,
  items: itemsPage,
  item: itemPage,
  search: searchPage,
  caller: callerPage,
  usage: usagePage,
  jobs: jobsPage,
  job: jobPage,
}
const ACTIONS: Readonly<Record<string, Action>> = { ...ITEM_ACTIONS, warm: warmAction, cancel: cancelJob }

export interface ConsoleParts {
  readonly operations: Operations
  readonly catalog: Catalog
  readonly operators: Operators
  /** Signs sessions; the same for all replicas of a fleet. Undefined for a single mirror. */
  readonly sessionKey: string | undefined
  readonly audit: AuditLog
  readonly observer: AdminObserver
  readonly defaultOrigin: string
  readonly version: string
  readonly now: () => number
}

type ConsoleEnv = AdminEnv & { Variables: { visit?: ConsoleVisit } }

/** The operator console below `/console/`. Only the sign-in form is served without a session. */
export function createConsoleApp(parts: ConsoleParts): Hono<ConsoleEnv> {
  const sessions = new Sessions({ ...parts, key: parts.sessionKey })
  const app = new Hono<ConsoleEnv>({ strict: true })
  for (const path of ['/', '/console']) app.get(path, (context) => redirect(context, 'console/'))
  // Pages link to each other with relative URLs, which would break after a trailing slash.
  app.all('/console/:page/', (context) =>
    redirect(context, `../${context.req.param('page')}${new URL(context.req.url).search}`, 308),
  )
  app.post('/console/sign-in', (context) => signIn(context, sessions, parts))
  app.use(async (context, next) => {
    const { incoming } = context.env
    const url = new URL(context.req.url)
    const session = sessions.find(getCookie(context, COOKIE) ?? '')
    if (session === undefined) {
      exchangeOf(incoming).route = 'refused'
      // The target of a form is no page without the form's fields.
      const wanted = context.req.method === 'POST' ? '' : url.pathname.slice('/console/'.length) + url.search
      return send(context, { ...renderConsoleSignIn(wanted), status: 401 })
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
  app.post('/console/sign-out', limit, async (context) => {
    await readForm(context)
    sessions.end(getCookie(context, COOKIE) ?? '')
    setSessionCookie(context, '', 0)
    return redirect(context, './')
  })
  for (const [name, action] of Object.entries(ACTIONS)) addAction(app, name, action, { ...parts, limit })
  app.notFound(() => {
    throw new MirrorError('ROUTE_NOT_FOUND', 'the console has no such page', { baseUrl: '/console/' })
  })
  app.onError((error, context) => {
    const problem = reportError(context.env.incoming, error)
    const { visit } = context.var
    const main = html`${heading('The request failed')}${errorNotice(problem)}`
    const page = visit ? renderConsolePage(visit, { title: 'Error', main }) : renderConsoleSignIn('', problem)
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
  const writerOf = (context: Context<ConsoleEnv>): ConsoleVisit => {
    const visit = visitOf(context)
    if (mayChange(visit)) return visit
    const message = `${visit.operator.name} has the role ${visit.operator.role}, and this needs the role write (admin.tokens)`
    throw new MirrorError('ROLE_INSUFFICIENT', message, {})
  }
  if (preview !== undefined) {
    app.get(`/console/${name}`, async (context) =>
      show(context, await preview(writerOf(context), new URL(context.req.url).searchParams)),
    )
    app.post(`/console/${name}-preview`, parts.limit, async (context) =>
      show(context, await preview(writerOf(context), await readForm(context))),
    )
  }
  const audited = auditChanges({ ...parts, actionOf: () => auditName })
  app.post(`/console/${name}`, parts.limit, audited, async (context) => {
    const change = { target: '', isChange: true }
    context.set('change', change)
    const result = await run(writerOf(context), await readForm(context), change)
    return typeof result === 'string' ? redirect(context, result) : show(context, result)
  })
}

async function signIn(
  context: Context<ConsoleEnv>,
  sessions: Sessions,
  { operators, audit, observer }: ConsoleParts,
): Promise<Response> {
  const { incoming } = context.env
  const { id: requestId, fields } = accountForRoute(context)
  assertSameOrigin(incoming)
  if (!(Number(incoming.headers['content-length']) <= MAX_SIGN_IN_BYTES))
    throw requestInvalid(['body: too large for a token'])
  const form = new URLSearchParams(await context.req.text())
  const next = /^[a-z]+(?:\?[!-~]*)?$/.exec(form.get('next') ?? '')?.[0] ?? ''
  const refuse = (error: MirrorError): Response => {
    const problem = reportError(incoming, error)
    return send(context, { ...renderConsoleSignIn(next, problem), status: problem.status })
  }
  const operator = operators.identify(form.get('token')?.trim() ?? '')
  if ('refusal' in operator) {
    observer.tokenRefused(operator.refusal)
    void audit.recordUnauthorized({ client: clientOf(incoming), requestId })
    const message =
      operator.refusal === 'expired'
        ? 'this token has expired; ask for a new one'
        : 'this is not an admin token of this mirror'
    return refuse(new MirrorError('UNAUTHORIZED', message, {}))
  }
  fields.operator = operator.name
  if (!mayUseConsole(operator)) {
    const message = `${operator.name} has the role ${operator.role}, and the console needs the role read or write`
    return refuse(new MirrorError('ROLE_INSUFFICIENT', message, {}))
  }
  setSessionCookie(context, sessions.start(operator), SESSION_MS)
  return redirect(context, next.startsWith('sign') ? './' : `./${next}`)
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

/** Without `Path`, the cookie belongs to the console's directory, under any prefix of a reverse proxy. */
function setSessionCookie(context: Context<ConsoleEnv>, value: string, lifetimeMs: number): void {
  const { socket, headers } = context.env.incoming
  const isSecure = (socket as TLSSocket).encrypted || headers.origin?.startsWith('https:')
  context.header(
    'Set-Cookie',
    `${COOKIE}=${value}; Max-Age=${lifetimeMs / 1_000}; HttpOnly; SameSite=Lax${isSecure ? '; Secure' : ''}`,
  )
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

function redirect(context: Context<ConsoleEnv>, location: string, status: 303 | 308 = 303): Response {
  accountForRoute(context)
  return context.body(null, status, { Location: location, 'Cache-Control': 'no-store' })
}
