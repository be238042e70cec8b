import { html } from 'hono/html'
import { awaitUnlessAborted } from '../../../base/concurrency/await-unless-aborted.ts'
import { MirrorError } from '../../../base/errors.ts'
import type { AdminOperations } from '../../admin/operations.ts'
import type { AdminOperator, OperatorAuthenticator } from '../../admin/operators.ts'
import type { CatalogOrManualPageRequest, HtmlPageResponse } from '../../http/routes/page-routes.ts'
import type { ActivityHistory } from '../../operations/activity/activity-history.ts'
import type { AuditLog } from '../../operations/audit/audit-log.ts'
import type { Catalog } from '../../operations/catalog/catalog.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { CONTENT_PAGE_CSS } from '../content-style.ts'
import { type HtmlContent, renderBreakableName, renderErrorNotice } from '../elements.ts'
import { renderBrandLink, renderMainNavigation, renderPageLayout } from '../layout.ts'
import { LIVE_JOB_SCRIPT, SINGLE_SUBMIT_SCRIPT } from '../script.ts'
import type { KnownError } from './known-errors.ts'

/** An operator who is signed in to the console. */
export interface ConsoleSession {
  readonly operator: AdminOperator
  /** Every form that changes something must send it. */
  readonly csrfToken: string
}

/** Everything that a page of the console depends on. All pages are in one directory, so their links are plain names. */
export interface ConsolePageContext extends Pick<CatalogOrManualPageRequest, 'url' | 'report'>, ConsoleSession {
  readonly operations: AdminOperations
  readonly catalog: Catalog
  readonly audit: AuditLog
  readonly knownErrors: readonly KnownError[]
  readonly operators: Pick<OperatorAuthenticator, 'describe'>
  /** The host that a name without one means. */
  readonly defaultOrigin: string
  /** The mirror's base URL for this browser. Ends with `/`. */
  readonly mirrorUrl: string
  readonly version: string
  readonly now: number
  /** Fires when the browser disconnects. */
  readonly signal: AbortSignal
}

export interface RenderedConsolePage {
  readonly title: string
  /** The link of the navigation to mark. */
  readonly tab?: keyof typeof TABS
  readonly main: HtmlMarkup
  /** Default: 200. */
  readonly status?: HtmlPageResponse['status']
}

const TABS = {
  Overview: './',
  Items: 'items',
  Usage: 'usage',
  Wanted: 'wanted',
  Jobs: 'jobs',
  Pins: 'pins',
  Access: 'policies',
  Audit: 'audit',
}
const MAX_NAMED_CALLERS = 3
const PAGE_PART_WAIT_MS = 5_000
const NO_HISTORY: ActivityHistory = { hours: [], rejections: [], fetches: [], lists: [], coverage: {} }
const SEARCH_INPUT = html`<input type="search" name="q" required aria-label="Error, request ID, project, caller or item" placeholder="Error, project or item">`
const STYLE = `${CONTENT_PAGE_CSS}:root{--width:80rem}
@media (min-width:48rem){.bar{column-gap:1.5rem}.bar nav{column-gap:1.1rem}.bar .search{flex-basis:15.5rem}.bar .search button{display:none}}
@media (max-width:47.99rem){.job{font-size:1.25rem}form .choice span{padding-inline:.35rem}}
@supports selector(:has(*)){body:has(#range-day:checked) [data-range=month],body:has(#range-month:checked) [data-range=day]{display:none}}`

export function renderConsolePage(
  context: ConsolePageContext,
  { title, tab, main, status }: RenderedConsolePage,
): HtmlPageResponse {
  const { operator, operations, version, mirrorUrl } = context
  const replica = operations.replica && html` This is the replica <strong>${operations.replica}</strong>.`
  const links = { ...TABS, Catalog: `${mirrorUrl}browse/providers`, Manual: `${mirrorUrl}docs/` }
  const page = renderPageLayout({
    title: `${title} · Terramirror console`,
    header: html`${renderBrandLink('./', 'console')}${renderMainNavigation(links, tab)}
<form class="search end" role="search" aria-label="Search the console" method="post" action="search">${SEARCH_INPUT}<button>Find</button></form>`,
    main,
    footer: html`<p>Signed in as <strong>${operator.name}</strong>, with ${hasWriteRole(context) ? 'write' : 'read-only'} access.${replica} All times are UTC. Terramirror ${version}.</p>
${renderPostForm(context, 'sign-out', html`<button>Sign out</button>`)}`,
    style: STYLE,
    script: `${SINGLE_SUBMIT_SCRIPT};${LIVE_JOB_SCRIPT}`,
    allows: ['forms', 'fetch'],
  })
  return status === undefined ? page : { ...page, status }
}

/** `next` is the page to open afterwards. `hasLostForm`: the visitor has sent a form without a session. */
export function renderConsoleSignIn(
  { next, hasSso, hasLostForm }: { next: string; hasSso: boolean; hasLostForm?: boolean },
  problem?: Parameters<typeof renderErrorNotice>[0],
): HtmlPageResponse {
  const main = html`<form class="confirm" method="post" action="sign-in">
<h1>Sign in to the console</h1>
${problem && renderErrorNotice(problem)}
${hasLostForm && html`<div class="notice" role="alert"><p><strong>Nothing was done,</strong> because your session had ended. Sign in, and then send the form again.</p></div>`}
${hasSso && html`<p><a class="button primary" href="${buildConsoleUrl('sso', { next })}">Sign in with your company account</a></p>`}
<input type="hidden" name="next" value="${next}"><input type="text" value="operator" autocomplete="username" hidden>
<p class="field"><label for="token">Admin token</label><input type="password" id="token" name="token" required autocomplete="current-password"></p>
<p><button${!hasSso && html` class="primary"`}>Sign in${hasSso && ' with the token'}</button></p>
<p class="note">Use a token from <code>admin.tokens</code> or <code>admin.token</code>. If none is configured, the token is in the file <code>admin-token</code> in the mirror’s state directory.</p>
</form>`
  return renderPageLayout({
    title: 'Sign in · Terramirror console',
    header: renderBrandLink('./', 'console'),
    main,
    allows: ['forms'],
  })
}

export function hasWriteRole({ operator }: Pick<ConsoleSession, 'operator'>): boolean {
  return operator.role === 'write'
}

/** A form with the CSRF token. */
export function renderPostForm({ csrfToken }: ConsoleSession, action: string, content: HtmlContent): HtmlMarkup {
  return html`<form method="post" action="${action}"><input type="hidden" name="csrf" value="${csrfToken}">${content}</form>`
}

/** The URL of a page with these query parameters. */
export function buildConsoleUrl(page: string, query: Readonly<Record<string, string>>): string {
  return `${page}?${new URLSearchParams(query)}`
}

/** The name of an item without the default origin. */
export function stripDefaultOrigin({ defaultOrigin }: ConsolePageContext, name: string): string {
  return name.startsWith(`${defaultOrigin}/`) ? name.slice(defaultOrigin.length + 1) : name
}

/** A link to the page of an address or version. Other text, such as a step of a job, stays text. */
export function renderItemLink(context: ConsolePageContext, name: string): HtmlContent {
  if (!/^\S+\/\S+\//.test(name)) return name
  return html`<a href="${buildConsoleUrl('item', { q: name.split(' ', 2).join(' ') })}">${renderBreakableName(stripDefaultOrigin(context, name))}</a>`
}

/** A link to the page of a project, person, token, identity or IP address. */
export function renderCallerLink(name: string): HtmlMarkup {
  return html`<a href="${buildConsoleUrl('caller', { name })}">${renderBreakableName(name)}</a>`
}

/** Links to the first few of some callers, and counts the others. */
export function renderCallerLinks(callers: readonly string[]): HtmlMarkup {
  const more = callers.length - MAX_NAMED_CALLERS
  const links = callers
    .slice(0, MAX_NAMED_CALLERS)
    .map((name, index) => html`${index > 0 && ', '}${renderCallerLink(name)}`)
  return html`${links}${more > 0 && ` and ${more} more`}`
}

/** Renders part of a page, or an error notice in its place, so that the rest of the page still shows. */
export async function renderOrErrorNotice(
  { report }: ConsolePageContext,
  render: () => Promise<HtmlContent>,
): Promise<HtmlContent> {
  try {
    return await render()
  } catch (error) {
    return renderErrorNotice(report(error))
  }
}

/**
 * Waits a few seconds for the data of one part of a page, so that an unresponsive bucket does not hold up the page.
 * @throws MirrorError `OVERLOADED`, or any error of `work`
 */
export function awaitPagePart<T>(part: string, work: Promise<T>): Promise<T> {
  const message = `reading the ${part} is taking a long time; reload the page in a moment`
  const createError = () => new MirrorError('OVERLOADED', message, { limit: part })
  return awaitUnlessAborted(work, AbortSignal.timeout(PAGE_PART_WAIT_MS), createError)
}

/** The history, or an empty one with a notice, so that items can be explained while the bucket is down. */
export async function readConsoleActivityOrEmpty({
  operations,
  report,
}: ConsolePageContext): Promise<{ history: ActivityHistory; failure?: HtmlMarkup }> {
  try {
    return { history: await awaitPagePart('history', operations.activity.read()) }
  } catch (error) {
    return { history: NO_HISTORY, failure: renderErrorNotice(report(error)) }
  }
}
