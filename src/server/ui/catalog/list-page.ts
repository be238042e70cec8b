import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import type { PackageVerificationMethod } from '../../../admin-api/common.ts'
import type { CatalogQuery, CatalogSearchResults } from '../../operations/catalog/catalog.ts'
import {
  type CatalogEntry,
  type CatalogKind,
  getCatalogItemPlatform,
  getVersionOfCatalogItem,
} from '../../operations/catalog/catalog-entry.ts'
import type { HtmlMarkup } from '../code-block.ts'
import {
  type HtmlTableColumn,
  renderBreakableName,
  renderEmptyState,
  renderHtmlTable,
  renderPageHeading,
  renderPager,
} from '../elements.ts'
import { formatCountWithNoun } from '../format.ts'
import { describeWhatSealedMirrorServes } from '../status-line.ts'
import { getNewestCatalogVersion, renderSigner } from './address-facts.ts'
import {
  buildCatalogUrl,
  CATALOG_SECTIONS,
  type CatalogPageContext,
  getSealedMirrorAdvice,
} from './catalog-page-context.ts'
import { describeCatalogUsageLag } from './fleet-lag.ts'
import { formatLastUse } from './last-use.ts'

const MAX_SHOWN_PLATFORMS = 6
const SEARCH_PLACEHOLDERS: Record<CatalogKind, string> = {
  provider: 'Name, version or platform',
  program: 'Name, version or platform',
  module: 'Name or version',
  repository: 'Name',
}

/** Stands in for a list until the cache has been read. */
export const CACHE_LOADING_NOTICE = renderEmptyState(
  'Counting…',
  html`<p>The mirror is still reading its cache. <a href="">Reload</a> in a moment.</p>`,
)

/** It names no origin, because the visitor may not be allowed to see it. */
export const CATALOG_INCOMPLETE_NOTICE = html`<p class="note">Some in-house items may be missing, because their files could not be listed. <code>terramirror list</code> tells operators why.</p>`

/** The search and the position in a URL. */
export function readCatalogQuery({ searchParams }: URL): Pick<CatalogQuery, 'q' | 'origin' | 'cursor'> {
  const read = (name: string, length: number) => (searchParams.get(name) ?? '').trim().slice(0, length)
  return { q: read('q', 200), origin: read('origin', 300), cursor: read('cursor', 1_000) }
}

/** The cached addresses of one kind, last used first, with a search form. */
export async function renderCatalogListPage(context: CatalogPageContext, kind: CatalogKind): Promise<HtmlMarkup> {
  const { catalog, viewer, url, now } = context
  const { title, path } = CATALOG_SECTIONS[kind]
  const hasPackages = kind === 'provider' || kind === 'program'
  const query = readCatalogQuery(url)
  const page = await catalog.list(viewer, { ...query, kind, order: 'used' })
  if (page === 'counting') return html`${renderPageHeading(title)}${CACHE_LOADING_NOTICE}`
  const signers = new Map<CatalogEntry, PackageVerificationMethod | undefined>()
  const findSigner = async (row: CatalogEntry) =>
    signers.set(
      row,
      (await catalog.details.rows('provider', row.address, getNewestCatalogVersion(row), 1))[0]?.authentication,
    )
  if (hasPackages) await Promise.all(page.rows.map(findSigner))
  const list = renderHtmlTable(`Cached ${path}, last used first`, page.rows, [
    {
      title: 'Name',
      cell: (row) =>
        html`<a href="${buildCatalogUrl(context, kind, row.address)}">${renderBreakableName(row.path)}</a> <small>${row.origin}</small>`,
    },
    kind !== 'repository' && CATALOG_NEWEST_VERSION_COLUMN,
    hasPackages && { title: 'Platforms', cell: platforms },
    hasPackages && {
      title: 'Signed by',
      style: 'signer',
      cell: (row) => renderSigner(signers.get(row), { withKey: false }),
    },
    { title: 'Size', style: 'number', cell: ({ size }) => prettyBytes(size) },
    { title: 'Last used', style: 'short', cell: (row) => formatLastUse(row, now) },
  ])
  const summary =
    page.total === undefined ? 'Last used first' : `${formatCountWithNoun(page.total, kind)}, last used first`
  const lead =
    context.site.mode === 'sealed'
      ? `This mirror is sealed: it serves ${describeWhatSealedMirrorServes(context.site)}.`
      : `These are cached${context.site.hasInHouse && context.listsAll ? ' or in-house' : ''}. Others are fetched on first use.`
  const placeholder = SEARCH_PLACEHOLDERS[kind]
  const lag = describeCatalogUsageLag(catalog)
  const results =
    page.rows.length === 0
      ? nothingFound(context, kind, page)
      : html`${list}${renderPager(url, summary, page)}${lag && html`<p class="note">${lag}</p>`}`
  const listsOnlyPublicItems = !context.listsAll && kind !== 'program'
  return html`${renderPageHeading(title, lead)}${page.isIncomplete && context.listsAll && CATALOG_INCOMPLETE_NOTICE}
<form class="search" role="search">
<input type="search" name="q" value="${query.q}" aria-label="Search ${path}" placeholder="${placeholder}">
${renderOriginSelect(page, query.origin)}
<button class="primary">Search</button>
</form>
${results}
${listsOnlyPublicItems && publicItemsNotice(context)}`
}

function publicItemsNotice({ site }: CatalogPageContext): HtmlMarkup {
  const manualLink = html`<a href="${site.root}docs/console.md#catalog-and-manual">Operators can change this.</a>`
  return html`<p class="note">Only items from registry.terraform.io and registry.opentofu.org are listed. ${manualLink}</p>`
}

/** The newest cached version, and how many there are. */
export const CATALOG_NEWEST_VERSION_COLUMN: HtmlTableColumn<CatalogEntry> = {
  title: 'Newest',
  style: 'line',
  cell: (row) =>
    html`${getNewestCatalogVersion(row)} <small>${formatCountWithNoun(new Set(row.items.map(getVersionOfCatalogItem)).size, 'version')}</small>`,
}

/** A filter for the origins of a list. */
export function renderOriginSelect({ origins }: CatalogSearchResults, selected: string): HtmlMarkup {
  const options = [...new Set([...origins, selected])].filter(Boolean)
  return html`<select name="origin" aria-label="Origin"><option value="">All origins</option>${options.map(
    (origin) => html`<option${origin === selected && html` selected`}>${origin}</option>`,
  )}</select>`
}

function platforms({ items }: CatalogEntry): HtmlMarkup {
  const all = [...new Set(items.map(getCatalogItemPlatform))].sort()
  const more = all.length - MAX_SHOWN_PLATFORMS
  return html`<span class="platforms">${all.slice(0, MAX_SHOWN_PLATFORMS).map((name) => html`<code>${name}</code> `)}</span>${more > 0 && html`<small>and ${more} more</small>`}`
}

function nothingFound(
  context: CatalogPageContext,
  kind: CatalogKind,
  { suggestion }: CatalogSearchResults,
): HtmlMarkup {
  const { q, origin, cursor } = readCatalogQuery(context.url)
  const command = kind === 'program' ? 'terramirror install' : 'terraform init'
  const advice =
    context.site.mode === 'sealed'
      ? html`<p class="soft">${getSealedMirrorAdvice(context)}</p>`
      : html`<p class="soft">Once <a href="${context.site.root}">your client is set up</a>, the mirror fetches a ${kind} during <code>${command}</code>.</p>`
  if (q + origin + cursor === '') return renderEmptyState(`No ${kind} is listed yet`, advice)
  return renderEmptyState(
    q === '' ? `No cached ${kind} matches` : `No cached ${kind} matches “${q}”`,
    html`${suggestion && html`<p>Did you mean <a href="${buildCatalogUrl(context, kind, suggestion.address)}">${suggestion.path}</a>?</p>`}${advice}
<p><a class="button" href="${buildCatalogUrl(context, kind)}">Show all ${CATALOG_SECTIONS[kind].path}</a></p>`,
  )
}
