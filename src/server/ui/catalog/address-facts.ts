import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import type { PackageVerificationMethod } from '../../../admin-api/common.ts'
import { DEFAULT_REGISTRIES } from '../../../terraform/protocol/default-registry.ts'
import { isPrerelease, sortVersions, type Version } from '../../../terraform/protocol/versions/version.ts'
import type { CatalogVersion } from '../../operations/catalog/catalog-details.ts'
import {
  type CatalogEntry,
  type CatalogKind,
  getVersionOfCatalogItem,
  isCatalogItemCached,
} from '../../operations/catalog/catalog-entry.ts'
import { type CodeBlock, type HtmlMarkup, renderCodeBlock } from '../code-block.ts'
import { type HtmlContent, paginateRows, renderBreakableName, renderPager, updateQueryString } from '../elements.ts'
import { formatCountWithNoun, formatDate, formatTimeOfDay } from '../format.ts'
import { buildCatalogUrl, CATALOG_SECTIONS, type CatalogPageContext } from './catalog-page-context.ts'
import { describeCatalogUsageLag } from './fleet-lag.ts'
import { formatLastUse } from './last-use.ts'

/** The top of the page of an address: its name and facts beside the snippet to paste. */
export function renderCatalogEntryHeader(
  context: CatalogPageContext,
  cached: CatalogEntry,
  parts: { kind: CatalogKind; facts: Readonly<Record<string, HtmlContent>>; snippet: CodeBlock; note: string },
): HtmlMarkup {
  const { kind, snippet, note } = parts
  const lag = describeCatalogUsageLag(context.catalog)
  const facts = {
    ...parts.facts,
    Origin: cached.origin,
    'Last used': formatLastUse(cached, context.now),
  }
  return html`<div class="subject">
<div><p class="up"><a href="${buildCatalogUrl(context, kind)}">${CATALOG_SECTIONS[kind].title}</a></p>
<h1>${renderBreakableName(cached.path)}</h1>
<dl class="facts">${Object.entries(facts).map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>${lag && html`<p class="note">${lag}</p>`}</div>
<div>${renderCodeBlock(snippet)}<p class="note">It comes from this mirror once <a href="${context.site.root}">your client is set up</a>${note}.</p></div>
</div>`
}

/** The newest cached or in-house version; a prerelease only if there is nothing else. */
export function getNewestCatalogVersion({ items }: CatalogEntry): Version {
  const versions = sortVersions(new Set(items.map(getVersionOfCatalogItem)))
  return (versions.findLast((version) => !isPrerelease(version)) ?? versions.at(-1)) as Version
}

/** The version that a URL selects, or else the newest, with the source and constraint for its snippet. */
export function selectCatalogVersionFromUrl({ url }: CatalogPageContext, cached: CatalogEntry) {
  const chosen = cached.items
    .map(getVersionOfCatalogItem)
    .find((version) => version === url.searchParams.get('version'))
  const version = chosen ?? getNewestCatalogVersion(cached)
  const constraint = chosen !== undefined || isPrerelease(version) ? version : `~> ${version.split('.', 2).join('.')}`
  return { version, constraint, source: cached.origin === DEFAULT_REGISTRIES.terraform ? cached.path : cached.address }
}

/** A name that Terraform accepts for a block. */
export function toTerraformIdentifier(name: string): string {
  return name.replaceAll(/[^A-Za-z0-9_-]/g, '_').replace(/^(?=[\d-])/, 'x')
}

/** Who signed a package, without the email address. */
export function renderSigner(
  authentication: PackageVerificationMethod | undefined,
  { withKey }: { withKey: boolean },
): HtmlContent {
  if (authentication === undefined) return undefined
  if (authentication.rule !== 'signed-checksums')
    return html`<span class="soft">Not signed</span> <small>checksums verified</small>`
  const { userId, keyId } = authentication.signer
  const name = userId.replace(/ <[^<>@]*@[^<>]*>$/, '') || keyId
  return html`${name}${withKey && html` <small>key <code>${keyId}</code></small>`}`
}

/** `12 of 561 versions`, and their size. */
export function renderCachedVersionCount(
  { items: all }: CatalogEntry,
  versions: readonly CatalogVersion[],
): HtmlMarkup {
  const cached = versions.filter(({ items }) => items.some(isCatalogItemCached)).length
  const size = all.filter(isCatalogItemCached).reduce((sum, item) => sum + item.size, 0)
  return html`${cached < versions.length && `${cached} of `}${formatCountWithNoun(versions.length, 'version')} ${size > 0 && html`<small>${prettyBytes(size)}</small>`}`
}

/** Lists the cached, in-house and waiting versions, or all versions with `?all=1`. `footer` links to the rest. */
export function paginateCatalogVersions({ url }: CatalogPageContext, versions: readonly CatalogVersion[]) {
  const showsAll = url.searchParams.has('all')
  const few = versions.filter(({ items, availableAt }) => items.length > 0 || availableAt !== undefined)
  const page = paginateRows(showsAll ? versions : few, url, ({ version }) => version)
  const label = showsAll ? 'Show only cached versions' : `Show all ${formatCountWithNoun(versions.length, 'version')}`
  const toggle =
    few.length < versions.length &&
    html`<a href="${updateQueryString(url, { all: showsAll ? '' : '1' })}#versions">${label}</a>`
  return {
    rows: page.rows,
    footer: Boolean(toggle || page.next || page.previous) && renderPager(url, toggle, page, '#versions'),
  }
}

/** A version, as a link to its details if it is cached or in-house. */
export function renderVersionLink({ url }: CatalogPageContext, { version, items }: CatalogVersion): HtmlContent {
  return items.length === 0 ? version : html`<a href="${updateQueryString(url, { version })}">${version}</a>`
}

/** When the first item of a version was cached. */
export function formatFirstCachedDate({ items }: CatalogVersion): string | false {
  const times = items.filter(isCatalogItemCached).map(({ cachedAt }) => cachedAt)
  return times.length > 0 && formatDate(Math.min(...times))
}

export function formatMinimumAgeNotice(availableAt: number): string {
  return `Available on ${formatDate(availableAt)} at ${formatTimeOfDay(availableAt)}. New releases have a waiting period here.`
}

/** The start and end of a digest. */
export function renderShortDigest(digest: string): HtmlMarkup {
  return html`<code title="${digest}">${digest.slice(0, 10)}…${digest.slice(-4)}</code>`
}
