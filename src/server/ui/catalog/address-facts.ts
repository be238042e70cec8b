import { html } from 'hono/html'
import type { ShownAuthentication } from '../../../admin-api/common.ts'
import { DEFAULT_REGISTRIES } from '../../../terraform/protocol/default-registry.ts'
import { isPrerelease, sortVersions, type Version } from '../../../terraform/protocol/versions/version.ts'
import type { CatalogVersion } from '../../operations/catalog/address-details.ts'
import { type CachedAddress, type CatalogKind, isCached, versionOf } from '../../operations/catalog/cached-address.ts'
import { type CodeBlock, codeBlock, type Markup } from '../code-block.ts'
import { breakable, type Content, pageOf, pager, withQuery } from '../elements.ts'
import { formatAge, formatClock, formatCount, formatDate } from '../format.ts'
import { formatSize } from '../state-line.ts'
import { type CatalogVisit, catalogLink, SECTIONS } from './catalog-visit.ts'

/** The top of the page of an address: its name and facts beside the snippet to paste. */
export function subject(
  visit: CatalogVisit,
  cached: CachedAddress,
  parts: { kind: CatalogKind; facts: Readonly<Record<string, Content>>; snippet: CodeBlock; note: string },
): Markup {
  const { kind, snippet, note } = parts
  const facts = { ...parts.facts, Origin: cached.origin, 'Last used': formatAge(cached.lastUsedAt, visit.now) }
  return html`<div class="subject">
<div><p class="up"><a href="${catalogLink(visit, kind)}">${SECTIONS[kind].title}</a></p>
<h1>${breakable(cached.path)}</h1>
<dl class="facts">${Object.entries(facts).map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl></div>
<div>${codeBlock(snippet)}<p class="note">It comes from this mirror once <a href="${visit.site.root}">your client is set up</a>${note}.</p></div>
</div>`
}

/** The newest cached or in-house version; a prerelease only if there is nothing else. */
export function newestOf({ items }: CachedAddress): Version {
  const versions = sortVersions(new Set(items.map(versionOf)))
  return (versions.findLast((version) => !isPrerelease(version)) ?? versions.at(-1)) as Version
}

/** The version that a URL selects, or else the newest, with the source and constraint for its snippet. */
export function selectVersion({ url }: CatalogVisit, cached: CachedAddress) {
  const chosen = cached.items.map(versionOf).find((version) => version === url.searchParams.get('version'))
  const version = chosen ?? newestOf(cached)
  const constraint = chosen !== undefined || isPrerelease(version) ? version : `~> ${version.split('.', 2).join('.')}`
  return { version, constraint, source: cached.origin === DEFAULT_REGISTRIES.terraform ? cached.path : cached.address }
}

/** A name that Terraform accepts for a block. */
export function identifier(name: string): string {
  return name.replaceAll(/[^A-Za-z0-9_-]/g, '_').replace(/^(?=[\d-])/, 'x')
}

/** Who signed a package, without the email address. */
export function signer(authentication: ShownAuthentication | undefined, { withKey }: { withKey: boolean }): Content {
  if (authentication === undefined) return undefined
  if (authentication.rule !== 'signed-checksums')
    return html`<span class="soft">Not signed</span> <small>checksums verified</small>`
  const { userId, keyId } = authentication.signer
  const name = userId.replace(/ <[^<>]*@[^<>]*>$/, '') || keyId
  return html`${name}${withKey && html` <small>key <code>${keyId}</code></small>`}`
}

/** `12 of 561 versions`, and their size. */
export function cachedFact({ items: all }: CachedAddress, versions: readonly CatalogVersion[]): Markup {
  const cached = versions.filter(({ items }) => items.some(isCached)).length
  const size = all.filter(isCached).reduce((sum, item) => sum + item.size, 0)
  return html`${cached < versions.length && `${cached} of `}${formatCount(versions.length, 'version')} ${size > 0 && html`<small>${formatSize(size)}</small>`}`
}

/** Lists the cached, in-house and waiting versions, or all versions with `?all=1`. `footer` links to the rest. */
export function listVersions({ url }: CatalogVisit, versions: readonly CatalogVersion[]) {
  const showsAll = url.searchParams.has('all')
  const few = versions.filter(({ items, availableAt }) => items.length > 0 || availableAt !== undefined)
  const page = pageOf(showsAll ? versions : few, url, ({ version }) => version)
  const label = showsAll ? 'Show only cached versions' : `Show all ${formatCount(versions.length, 'version')}`
  const toggle =
    few.length < versions.length &&
    html`<a href="${withQuery(url, { all: showsAll ? '' : '1' })}#versions">${label}</a>`
  return { rows: page.rows, footer: Boolean(toggle || page.next || page.previous) && pager(url, toggle, page) }
}

/** A version, as a link to its details if it is cached or in-house. */
export function versionLink({ url }: CatalogVisit, { version, items }: CatalogVersion): Content {
  return items.length === 0 ? version : html`<a href="${withQuery(url, { version })}">${version}</a>`
}

/** When the first item of a version was cached. */
export function firstCached({ items }: CatalogVersion): string | false {
  const times = items.filter(isCached).map(({ cachedAt }) => cachedAt)
  return times.length > 0 && formatDate(Math.min(...times))
}

export function waitingText(availableAt: number): string {
  return `Available on ${formatDate(availableAt)} at ${formatClock(availableAt)}. New releases have a waiting period here.`
}

/** The start and end of a digest. */
export function shortDigest(digest: string): Markup {
  return html`<code title="${digest}">${digest.slice(0, 10)}…${digest.slice(-4)}</code>`
}
