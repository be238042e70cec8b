import { html } from 'hono/html'
import type { HtmlPageResponse, PageVisitor, PublicSitePageRenderers } from '../http/routes/page-routes.ts'
import { type HtmlMarkup, renderCodeBlock } from './code-block.ts'
import { renderErrorNotice } from './elements.ts'
import { renderBrandLink, renderMainNavigation, renderPageLayout } from './layout.ts'
import { type CacheSizeTotals, type MirrorServingMode, renderMirrorStatusLine } from './status-line.ts'

/** What the header and footer of every public page show. */
export interface PublicSiteInfo extends MirrorServingMode {
  /** The URL of the setup page; may be relative. Ends with `/`. */
  readonly root: string
  readonly version: string
  /** Undefined if the visitor may not see it. */
  readonly usage: () => CacheSizeTotals | undefined
  readonly hasRepositories?: boolean
  /** The programs that the visitor may use. */
  readonly programs?: readonly string[]
  /** Set if the mirror has `auth`. */
  readonly auth: PageVisitor | undefined
}

/** `current` is the label of the link to mark. */
export function renderPublicHeader(site: PublicSiteInfo, current: string): HtmlMarkup {
  const { root, usage, hasRepositories, programs = [], auth } = site
  const links = {
    'Set up': root,
    Providers: `${root}browse/providers`,
    Modules: `${root}browse/modules`,
    ...(hasRepositories && { Git: `${root}browse/repositories` }),
    ...(programs.length > 0 && { Programs: `${root}browse/programs` }),
    Manual: `${root}docs/`,
  }
  const visitor =
    auth?.caller === undefined
      ? html`<a href="${root}sign-in${auth?.nextQuery}">Sign in</a>`
      : html`Signed in as <strong>${auth.user ?? auth.caller}</strong>${auth.user && html` · <a href="${root}sign-out">Sign out</a>`}`
  return html`${renderBrandLink(root)}${renderMainNavigation(links, current)}<div class="end">${renderMirrorStatusLine(site, usage())}${auth && html`<p>${visitor}</p>`}</div>`
}

/** A page of the catalog or the manual. */
export function renderPublicPage(
  site: PublicSiteInfo,
  current: string,
  { title, main }: { title: string; main: HtmlMarkup },
): HtmlPageResponse {
  return renderPageLayout({
    title: `${title} · Terramirror`,
    header: renderPublicHeader(site, current),
    main,
    footer: html`<p>All times are UTC. Terramirror ${site.version}.</p>`,
    allows: current === 'Manual' ? ['forms', 'images'] : ['forms'],
  })
}

/** What a browser shows with a 401. It reveals nothing about the mirror. */
export function renderPublicSignInPage(
  ...[denial, links]: Parameters<PublicSitePageRenderers['signIn']>
): HtmlPageResponse {
  const steps = links
    ? html`<p><a class="button primary" href="${links.sso}">Sign in with your company account</a></p>
<p class="note">Or <a href="${links.token}">use a token</a>: enter any user name, and the token as the password.</p>`
    : html`<ul>
<li>Reload this page. Your browser then asks for a user name and a password.</li>
<li>Enter any user name, and your token as the password.</li>
</ul>
<p><a class="button primary" href="">Sign in</a></p>
<p>If you have no token, ask the people who run this mirror. They create one with this command:</p>
${renderCodeBlock({ caption: 'For operators', code: 'terramirror token NAME\n' })}`
  const main = html`<div class="confirm">
<h1>Sign in to this mirror</h1>
${denial.code === 'CREDENTIALS_MISSING' ? html`<p>Only the people and jobs that this mirror knows can use it.</p>` : renderErrorNotice(denial)}
${steps}
</div>`
  return renderPageLayout({ title: 'Sign in · Terramirror', header: renderBrandLink(links?.home ?? ''), main })
}
