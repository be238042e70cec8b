import { html } from 'hono/html'
import { isMirrorError } from '../../../base/errors.ts'
import { formatItemAddress, parseFullItemAddress } from '../../../terraform/protocol/item-address.ts'
import { formatRepositoryAddress, parseRepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import type { HtmlPageResponse } from '../../http/routes/page-routes.ts'
import type { CatalogKind } from '../../operations/catalog/catalog-entry.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { renderErrorNotice, renderPageHeading } from '../elements.ts'
import { renderPublicPage } from '../public-layout.ts'
import { findAddressBanReason, renderVersionBans } from './ban-notices.ts'
import {
  buildCatalogUrl,
  CATALOG_KINDS,
  CATALOG_SECTIONS,
  type CatalogPageContext,
  getSealedMirrorAdvice,
} from './catalog-page-context.ts'
import { renderBucketFailureNotice } from './fleet-lag.ts'
import { CACHE_LOADING_NOTICE, renderCatalogListPage } from './list-page.ts'
import { renderCatalogModulePage } from './module-page.ts'
import { renderCatalogProviderPage } from './provider-page.ts'
import { renderCatalogRepositoryPage } from './repository-page.ts'

const ADDRESS_PAGES = {
  provider: renderCatalogProviderPage,
  module: renderCatalogModulePage,
  repository: renderCatalogRepositoryPage,
  program: renderCatalogProviderPage,
}

/** Renders `/browse/KIND`, and `/browse/KIND/ADDRESS`. An error becomes a page too. */
export async function renderCatalogPage(context: CatalogPageContext): Promise<HtmlPageResponse> {
  const [name = 'providers', ...segments] = context.url.pathname.split('/').filter(Boolean).slice(1)
  const kind = CATALOG_KINDS.find((each) => CATALOG_SECTIONS[each].path === name)
  const { label, title } = CATALOG_SECTIONS[kind ?? 'provider']
  const page = (main: HtmlMarkup, ownTitle: string = title) =>
    renderPublicPage(context.site, label, { title: ownTitle, main })
  const withNotice = (main: HtmlMarkup) => html`${renderBucketFailureNotice(context.catalog)}${main}`
  try {
    if (kind === undefined) return { ...page(notCached(context, 'provider'), 'Not found'), status: 404 }
    if (segments.length === 0) return page(withNotice(await renderCatalogListPage(context, kind)))
    const address = parseAddress(kind, segments)
    const found = await context.catalog.find(context.viewer, kind, address)
    if (found === 'counting') return page(html`${renderPageHeading(title)}${CACHE_LOADING_NOTICE}`)
    if (found === undefined) return { ...page(withNotice(notCached(context, kind, address)), 'Not found'), status: 404 }
    return page(withNotice(await ADDRESS_PAGES[kind](context, found)), found.path)
  } catch (error) {
    const problem = context.report(error)
    return { ...page(html`${renderPageHeading(title)}${renderErrorNotice(problem)}`), status: problem.status }
  }
}

/** The canonical address; empty if it is invalid. */
function parseAddress(kind: CatalogKind, [host = '', ...path]: readonly string[]): string {
  try {
    if (kind === 'repository') return formatRepositoryAddress(parseRepositoryAddress(host, path.join('/')))
    return formatItemAddress(parseFullItemAddress(decodeURIComponent([host, ...path].join('/'))))
  } catch (error) {
    if (isMirrorError(error) || error instanceof URIError) return ''
    throw error
  }
}

/** The same page for what is not cached and for what the visitor may not see, except for the reasons of bans. */
function notCached(context: CatalogPageContext, kind: CatalogKind, address = ''): HtmlMarkup {
  const reason = findAddressBanReason(context, kind, address)
  const advice =
    context.site.mode === 'sealed'
      ? `This mirror is sealed. ${getSealedMirrorAdvice(context)}`
      : 'You may still be able to use it: the mirror fetches what it serves on first use.'
  const heading =
    reason === undefined
      ? renderPageHeading(`This ${kind} is not listed here`, advice)
      : renderPageHeading(`This ${kind} is banned here`, reason)
  return html`${heading}${kind !== 'repository' && address !== '' && renderVersionBans(context, address)}
<p><a class="button" href="${buildCatalogUrl(context, kind)}">Show all ${CATALOG_SECTIONS[kind].path}</a></p>`
}
