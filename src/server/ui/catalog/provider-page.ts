import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import { findMirroredProgramByAddress } from '../../../terraform/protocol/programs.ts'
import type { CatalogVersion } from '../../operations/catalog/catalog-details.ts'
import {
  type CatalogEntry,
  getCatalogItemPlatform,
  isCatalogItemCached,
} from '../../operations/catalog/catalog-entry.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { renderErrorNotice, renderHtmlTable, renderSection, renderStatusBadge } from '../elements.ts'
import { formatDate } from '../format.ts'
import {
  formatFirstCachedDate,
  formatMinimumAgeNotice,
  paginateCatalogVersions,
  renderCachedVersionCount,
  renderCatalogEntryHeader,
  renderSigner,
  renderVersionLink,
  selectCatalogVersionFromUrl,
  toTerraformIdentifier,
} from './address-facts.ts'
import { renderVersionBans } from './ban-notices.ts'
import type { CatalogPageContext } from './catalog-page-context.ts'

const USUAL_PLATFORMS = ['linux_amd64', 'linux_arm64', 'darwin_arm64', 'windows_amd64']
const LEGEND_ENTRIES = [
  renderStatusBadge('good', 'Cached'),
  html`${renderStatusBadge('open', 'Available')} on first use`,
  renderStatusBadge('none', 'Not available'),
]

/** Shows a provider or program: its snippet, signer, cached versions by platform, and the packages of one version. */
export async function renderCatalogProviderPage(
  context: CatalogPageContext,
  cached: CatalogEntry,
): Promise<HtmlMarkup> {
  const { catalog, viewer } = context
  const { version, constraint, source } = selectCatalogVersionFromUrl(context, cached)
  const versions = await catalog.details.versions(viewer.filter, cached)
  // An in-house version may fail verification, which must not hide the other versions.
  const { packages, failure } = await catalog.details.packages(cached, version).then(
    (packages) => ({ packages, failure: undefined }),
    (error: unknown) => ({ packages: [], failure: renderErrorNotice(context.report(error)) }),
  )
  const code = `terraform {
  required_providers {
    ${toTerraformIdentifier(cached.path.split('/')[1] ?? '')} = {
      source  = "${source}"
      version = "${constraint}"
    }
  }
}
`
  const program = findMirroredProgramByAddress(cached.address)
  const snippet = program
    ? { caption: 'Shell', code: `terramirror install ${program.name}@${version}\n` }
    : { caption: 'versions.tf', code }
  const facts = {
    'Signed by': renderSigner(packages[0]?.authentication, { withKey: true }),
    Cached: renderCachedVersionCount(cached, versions),
  }
  const legend = html`<ul class="legend">${LEGEND_ENTRIES.map((entry) => html`<li>${entry}</li>`)}</ul>`
  const packageTable = renderHtmlTable(`Packages of version ${version}`, packages, [
    { title: 'Platform', style: 'line', cell: ({ platform }) => platform },
    { title: 'SHA-256', cell: ({ digest }) => html`<code>${digest}</code>` },
    { title: 'Size', style: 'number', cell: ({ size }) => prettyBytes(size) },
  ])
  return html`${renderCatalogEntryHeader(context, cached, { kind: program ? 'program' : 'provider', facts, snippet, note: '' })}
${renderSection('Packages', `Version ${version}`, failure ?? packageTable)}
${renderSection('Versions', legend, html`${renderVersionBans(context, cached.address)}${matrix(context, cached, versions)}`)}`
}

function matrix(context: CatalogPageContext, cached: CatalogEntry, versions: readonly CatalogVersion[]): HtmlMarkup {
  const { rows, footer } = paginateCatalogVersions(context, versions)
  const used = new Set(cached.items.map(getCatalogItemPlatform))
  const chosen = [...new Set([...USUAL_PLATFORMS.filter((each) => used.has(each)), ...used, ...USUAL_PLATFORMS])]
  const platforms = chosen.slice(0, USUAL_PLATFORMS.length)
  const hasDates = rows.some(({ publishedAt }) => publishedAt !== undefined)
  const cell = ({ items, platforms: published }: CatalogVersion, platform: string): HtmlMarkup => {
    const word = (text: string) => html`<span class="unseen">${text}</span>`
    const item = items.find((each) => getCatalogItemPlatform(each) === platform)
    if (item !== undefined && isCatalogItemCached(item)) return renderStatusBadge('good', word('Cached'))
    // Many lists name no platforms.
    const isUnknown = published.length === 0 && items.every(isCatalogItemCached) && context.site.mode !== 'sealed'
    const isAvailable = item !== undefined || published.includes(platform) || isUnknown
    return isAvailable ? renderStatusBadge('open', word('Available')) : renderStatusBadge('none', word('Not available'))
  }
  const cells = (row: CatalogVersion): HtmlMarkup => {
    if (row.availableAt !== undefined)
      return html`<td colspan="${platforms.length + 2}">${formatMinimumAgeNotice(row.availableAt)}</td>`
    const size = row.items.reduce((sum, item) => sum + item.size, 0)
    return html`<td data-label="Cached">${formatFirstCachedDate(row) || '–'}</td><td class="number" data-label="Size">${size === 0 ? '–' : prettyBytes(size)}</td>
${platforms.map((platform) => html`<td class="cell" data-label="${platform}">${cell(row, platform)}</td>`)}`
  }
  return html`<table class="list matrix"><caption class="unseen">Versions and their platforms, newest first</caption>
<thead><tr><th scope="col">Version</th>${hasDates && html`<th scope="col">Released</th>`}<th scope="col">First cached</th><th scope="col" class="number">Size</th>
${platforms.map((platform) => html`<th scope="col" class="cell">${platform.split('_')[0]}_<wbr>${platform.split('_')[1]}</th>`)}</tr></thead>
<tbody>${rows.map(
    (
      row,
    ) => html`<tr class="${row.items.length === 0 && 'later'}"><th scope="row">${renderVersionLink(context, row)}</th>
${hasDates && html`<td data-label="Released">${row.publishedAt === undefined ? '–' : formatDate(row.publishedAt)}</td>`}${cells(row)}</tr>`,
  )}</tbody></table>${footer}`
}
