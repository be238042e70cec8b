import { html } from 'hono/html'
import { isMirrorError } from '../../../base/errors.ts'
import { formatItemAddress, parseFullAddress } from '../../../terraform/protocol/item-address.ts'
import { formatRepositoryAddress, parseRepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import type { HtmlPage } from '../../http/routes/page-routes.ts'
import type { CatalogKind } from '../../operations/catalog/cached-address.ts'
import type { Markup } from '../code-block.ts'
import { errorNotice, heading } from '../elements.ts'
import { renderPublicPage } from '../public-frame.ts'
import { CATALOG_KINDS, type CatalogVisit, catalogLink, SECTIONS, sealedAdvice } from './catalog-visit.ts'
import { COUNTING, listPage } from './list-page.ts'
import { modulePage } from './module-page.ts'
import { providerPage } from './provider-page.ts'
import { repositoryPage } from './repository-page.ts'

const ADDRESS_PAGES = { provider: providerPage, module: modulePage, repository: repositoryPage, program: providerPage }

/** Renders `/browse/KIND`, and `/browse/KIND/ADDRESS`. An error becomes a page too. */
export async function renderCatalog(visit: CatalogVisit): Promise<HtmlPage> {
  const [name = 'providers', ...segments] = visit.url.pathname.split('/').filter(Boolean).slice(1)
  const kind = CATALOG_KINDS.find((each) => SECTIONS[each].path === name)
  const { label, title } = SECTIONS[kind ?? 'provider']
  const page = (main: Markup, ownTitle: string = title) =>
    renderPublicPage(visit.site, label, { title: ownTitle, main })
  try {
    if (kind === undefined) return { ...page(notCached(visit, 'provider'), 'Not found'), status: 404 }
    if (segments.length === 0) return page(await listPage(visit, kind))
    const found = await visit.catalog.find(visit.viewer, kind, parseAddress(kind, segments))
    if (found === 'counting') return page(html`${heading(title)}${COUNTING}`)
    if (found === undefined) return { ...page(notCached(visit, kind), 'Not found'), status: 404 }
    return page(await ADDRESS_PAGES[kind](visit, found), found.path)
  } catch (error) {
    const problem = visit.report(error)
    return { ...page(html`${heading(title)}${errorNotice(problem)}`), status: problem.status }
  }
}

/** The canonical address; empty if it is invalid. */
function parseAddress(kind: CatalogKind, [host = '', ...path]: readonly string[]): string {
  try {
    if (kind === 'repository') return formatRepositoryAddress(parseRepositoryAddress(host, path.join('/')))
    return formatItemAddress(parseFullAddress(decodeURIComponent([host, ...path].join('/'))))
  } catch (error) {
    if (isMirrorError(error) || error instanceof URIError) return ''
    throw error
  }
}

/** The same page for what is not cached and for what the visitor may not see. */
function notCached(visit: CatalogVisit, kind: CatalogKind): Markup {
  const advice =
    visit.site.mode === 'sealed'
      ? `This mirror is sealed. ${sealedAdvice(visit)}`
      : 'You may still be able to use it: the mirror fetches what it serves on first use.'
  return html`${heading(`This ${kind} is not listed here`, advice)}
<p><a class="button" href="${catalogLink(visit, kind)}">Show all ${SECTIONS[kind].path}</a></p>`
}
