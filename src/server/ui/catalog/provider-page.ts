import { html } from 'hono/html'
import { findProgram } from '../../../terraform/protocol/programs.ts'
import type { CatalogVersion } from '../../operations/catalog/address-details.ts'
import { type CachedAddress, isCached, platformOf } from '../../operations/catalog/cached-address.ts'
import type { Markup } from '../code-block.ts'
import { badge, errorNotice, section, table } from '../elements.ts'
import { formatDate } from '../format.ts'
import { formatSize } from '../state-line.ts'
import {
  cachedFact,
  firstCached,
  identifier,
  listVersions,
  selectVersion,
  signer,
  subject,
  versionLink,
  waitingText,
} from './address-facts.ts'
import type { CatalogVisit } from './catalog-visit.ts'

const USUAL_PLATFORMS = ['linux_amd64', 'linux_arm64', 'darwin_arm64', 'windows_amd64']

/** Shows a provider or program: its snippet, signer, cached versions by platform, and the packages of one version. */
export async function providerPage(visit: CatalogVisit, cached: CachedAddress): Promise<Markup> {
  const { catalog, viewer } = visit
  const { version, constraint, source } = selectVersion(visit, cached)
  const versions = await catalog.details.versions(viewer.filter, cached)
  // An in-house version may fail verification, which must not hide the other versions.
  const { packages, failure } = await catalog.details.packages(cached, version).then(
    (packages) => ({ packages, failure: undefined }),
    (error: unknown) => ({ packages: [], failure: errorNotice(visit.report(error)) }),
  )
  const code = `terraform {
  required_providers {
    ${identifier(cached.path.split('/')[1] ?? '')} = {
      source  = "${source}"
      version = "${constraint}"
    }
  }
}
`
  const program = findProgram(cached.address)
  const snippet = program
    ? { caption: 'Shell', code: `terramirror install ${program.name}@${version}\n` }
    : { caption: 'versions.tf', code }
  const facts = {
    'Signed by': signer(packages[0]?.authentication, { withKey: true }),
    Cached: cachedFact(cached, versions),
  }
  const legend = html`<ul class="legend"><li>${badge('good', 'Cached')}</li><li>${badge('open', 'Available')} on first use</li><li>${badge('none', 'Not available')}</li></ul>`
  const packageTable = table(`Packages of version ${version}`, packages, [
    { title: 'Platform', style: 'line', cell: ({ platform }) => platform },
    { title: 'SHA-256', cell: ({ digest }) => html`<code>${digest}</code>` },
    { title: 'Size', style: 'number', cell: ({ size }) => formatSize(size) },
  ])
  return html`${subject(visit, cached, { kind: program ? 'program' : 'provider', facts, snippet, note: '' })}
${section('Packages', `Version ${version}`, failure ?? packageTable)}
${section('Versions', legend, matrix(visit, cached, versions))}`
}

function matrix(visit: CatalogVisit, cached: CachedAddress, versions: readonly CatalogVersion[]): Markup {
  const { rows, footer } = listVersions(visit, versions)
  const used = new Set(cached.items.map(platformOf))
  const chosen = [...new Set([...USUAL_PLATFORMS.filter((each) => used.has(each)), ...used, ...USUAL_PLATFORMS])]
  const platforms = chosen.slice(0, USUAL_PLATFORMS.length)
  const hasDates = rows.some(({ publishedAt }) => publishedAt !== undefined)
  const cell = ({ items, platforms: published }: CatalogVersion, platform: string): Markup => {
    const word = (text: string) => html`<span class="unseen">${text}</span>`
    const item = items.find((each) => platformOf(each) === platform)
    if (item !== undefined && isCached(item)) return badge('good', word('Cached'))
    // Many lists name no platforms.
    const isUnknown = published.length === 0 && items.every(isCached) && visit.site.mode !== 'sealed'
    const isAvailable = item !== undefined || published.includes(platform) || isUnknown
    return isAvailable ? badge('open', word('Available')) : badge('none', word('Not available'))
  }
  const cells = (row: CatalogVersion): Markup => {
    if (row.availableAt !== undefined)
      return html`<td colspan="${platforms.length + 2}">${waitingText(row.availableAt)}</td>`
    const size = row.items.reduce((sum, item) => sum + item.size, 0)
    return html`<td data-label="Cached">${firstCached(row) || '–'}</td><td class="number" data-label="Size">${size === 0 ? '–' : formatSize(size)}</td>
${platforms.map((platform) => html`<td class="cell" data-label="${platform}">${cell(row, platform)}</td>`)}`
  }
  return html`<table class="list matrix"><caption class="unseen">Versions and their platforms, newest first</caption>
<thead><tr><th scope="col">Version</th>${hasDates && html`<th scope="col">Released</th>`}<th scope="col">First cached</th><th scope="col" class="number">Size</th>
${platforms.map((platform) => html`<th scope="col" class="cell">${platform.split('_')[0]}_<wbr>${platform.split('_')[1]}</th>`)}</tr></thead>
<tbody>${rows.map(
    (row) => html`<tr class="${row.items.length === 0 && 'later'}"><th scope="row">${versionLink(visit, row)}</th>
${hasDates && html`<td data-label="Released">${row.publishedAt === undefined ? '–' : formatDate(row.publishedAt)}</td>`}${cells(row)}</tr>`,
  )}</tbody></table>${footer}`
}
