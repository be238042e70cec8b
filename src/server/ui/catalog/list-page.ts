import { html } from 'hono/html'
import type { ShownAuthentication } from '../../../admin-api/common.ts'
import { type CachedAddress, type CatalogKind, platformOf, versionOf } from '../../operations/catalog/cached-address.ts'
import type { CatalogPage, CatalogQuery } from '../../operations/catalog/catalog.ts'
import type { Markup } from '../code-block.ts'
import { breakable, type Column, emptyState, heading, pager, table } from '../elements.ts'
import { formatAge, formatCount } from '../format.ts'
import { formatSize, sealedScope } from '../state-line.ts'
import { newestOf, signer } from './address-facts.ts'
import { type CatalogVisit, catalogLink, SECTIONS, sealedAdvice } from './catalog-visit.ts'

const MAX_SHOWN_PLATFORMS = 6

/** Stands in for a list until the cache has been read. */
export const COUNTING = emptyState(
  'Counting…',
  html`<p>The mirror is still reading its cache. <a href="">Reload</a> in a moment.</p>`,
)

/** It names no origin, because the visitor may not be allowed to see it. */
export const INCOMPLETE = html`<p class="note">Some in-house items may be missing, because their files could not be listed. <code>terramirror list</code> tells operators why.</p>`

/** The search and the position in a URL. */
export function readQuery({ searchParams }: URL): Pick<CatalogQuery, 'q' | 'origin' | 'cursor'> {
  const read = (name: string, length: number) => (searchParams.get(name) ?? '').trim().slice(0, length)
  return { q: read('q', 200), origin: read('origin', 300), cursor: read('cursor', 1_000) }
}

/** The cached addresses of one kind, last used first, with a search form. */
export async function listPage(visit: CatalogVisit, kind: CatalogKind): Promise<Markup> {
  const { catalog, viewer, url, now } = visit
  const { title, path } = SECTIONS[kind]
  const hasPackages = kind === 'provider' || kind === 'program'
  const query = readQuery(url)
  const page = await catalog.list(viewer, { ...query, kind, order: 'used' })
  if (page === 'counting') return html`${heading(title)}${COUNTING}`
  const signers = new Map<CachedAddress, ShownAuthentication | undefined>()
  const findSigner = async (row: CachedAddress) =>
    signers.set(row, (await catalog.details.rows('provider', row.address, newestOf(row), 1))[0]?.authentication)
  if (hasPackages) await Promise.all(page.rows.map(findSigner))
  const list = table(`Cached ${path}, last used first`, page.rows, [
    {
      title: 'Name',
      cell: (row) =>
        html`<a href="${catalogLink(visit, kind, row.address)}">${breakable(row.path)}</a> <small>${row.origin}</small>`,
    },
    kind !== 'repository' && NEWEST,
    hasPackages && { title: 'Platforms', cell: platforms },
    hasPackages && {
      title: 'Signed by',
      style: 'signer',
      cell: (row) => signer(signers.get(row), { withKey: false }),
    },
    { title: 'Size', style: 'number', cell: ({ size }) => formatSize(size) },
    { title: 'Last used', style: 'short', cell: ({ lastUsedAt }) => formatAge(lastUsedAt, now) },
  ])
  const summary = page.total === undefined ? 'Last used first' : `${formatCount(page.total, kind)}, last used first`
  const lead =
    visit.site.mode === 'sealed'
      ? `This mirror is sealed: it serves ${sealedScope(visit.site)}.`
      : `These are cached${visit.site.hasInHouse && visit.listsAll ? ' or in-house' : ''}. Others are fetched on first use.`
  return html`${heading(title, lead)}${page.isIncomplete && visit.listsAll && INCOMPLETE}
<form class="search" role="search">
<input type="search" name="q" value="${query.q}" aria-label="Search ${path}" placeholder="${hasPackages ? 'Name, version or platform' : kind === 'module' ? 'Name or version' : 'Name'}">
${originSelect(page, query.origin)}
<button class="primary">Search</button>
</form>
${page.rows.length === 0 ? nothingFound(visit, kind, page) : html`${list}${pager(url, summary, page)}`}
${!visit.listsAll && kind !== 'program' && html`<p class="note">Only items from registry.terraform.io and registry.opentofu.org are listed. <a href="${visit.site.root}docs/operations.md#catalog-and-manual">Operators can change this.</a></p>`}`
}

/** The newest cached version, and how many there are. */
export const NEWEST: Column<CachedAddress> = {
  title: 'Newest',
  style: 'line',
  cell: (row) =>
    html`${newestOf(row)} <small>${formatCount(new Set(row.items.map(versionOf)).size, 'version')}</small>`,
}

/** A filter for the origins of a list. */
export function originSelect({ origins }: CatalogPage, selected: string): Markup {
  const options = [...new Set([...origins, selected])].filter(Boolean)
  return html`<select name="origin" aria-label="Origin"><option value="">All origins</option>${options.map(
    (origin) => html`<option${origin === selected && html` selected`}>${origin}</option>`,
  )}</select>`
}

function platforms({ items }: CachedAddress): Markup {
  const all = [...new Set(items.map(platformOf))].sort()
  const more = all.length - MAX_SHOWN_PLATFORMS
  return html`<span class="platforms">${all.slice(0, MAX_SHOWN_PLATFORMS).map((name) => html`<code>${name}</code> `)}</span>${more > 0 && html`<small>and ${more} more</small>`}`
}

function nothingFound(visit: CatalogVisit, kind: CatalogKind, { suggestion }: CatalogPage): Markup {
  const { q, origin, cursor } = readQuery(visit.url)
  const advice =
    visit.site.mode === 'sealed'
      ? html`<p class="soft">${sealedAdvice(visit)}</p>`
      : html`<p class="soft">Once <a href="${visit.site.root}">your client is set up</a>, the mirror fetches a ${kind} during <code>${kind === 'program' ? 'terramirror install' : 'terraform init'}</code>.</p>`
  if (q + origin + cursor === '') return emptyState(`No ${kind} is listed yet`, advice)
  return emptyState(
    q === '' ? `No cached ${kind} matches` : `No cached ${kind} matches “${q}”`,
    html`${suggestion && html`<p>Did you mean <a href="${catalogLink(visit, kind, suggestion.address)}">${suggestion.path}</a>?</p>`}${advice}
<p><a class="button" href="${catalogLink(visit, kind)}">Show all ${SECTIONS[kind].path}</a></p>`,
  )
}
