import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import { type CatalogEntry, isCatalogItemCached } from '../../operations/catalog/catalog-entry.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { paginateRows, renderHtmlTable, renderPager, renderSection, updateQueryString } from '../elements.ts'
import { formatCountWithNoun, formatDate } from '../format.ts'
import { renderCatalogEntryHeader, toTerraformIdentifier } from './address-facts.ts'
import type { CatalogPageContext } from './catalog-page-context.ts'

/** A tag with a prefix, such as `vpc/v1.2.0`, is a release of only a part of its repository. */
const UNPREFIXED_TAG = /^v?(?=\d)/i

/** A git repository: its snippet, and its release tags. */
export async function renderCatalogRepositoryPage(
  context: CatalogPageContext,
  cached: CatalogEntry,
): Promise<HtmlMarkup> {
  const { catalog, url } = context
  const tags = [...(await catalog.details.releaseTags(cached.address))]
    .map(([ref, commit]) => ({ tag: ref.replace('refs/tags/', ''), commit }))
    .sort((a, b) => compareTags(a.tag, b.tag))
  const chosen =
    tags.find(({ tag }) => tag === url.searchParams.get('version')) ?? tags.find(({ tag }) => !/\d-/.test(tag))
  // Azure DevOps treats the `.git` suffix as part of the name.
  const source = `${cached.address}${cached.path.includes('/_git/') ? '' : '.git'}${chosen ? `?ref=${encodeURIComponent(chosen.tag)}` : ''}`
  const code = `module "${toTerraformIdentifier(cached.path.split('/').at(-1) ?? '')}" {\n  source = "${source}"\n}\n`
  const facts = {
    Size: prettyBytes(cached.size),
    'Last changed': formatDate(cached.items.find(isCatalogItemCached)?.cachedAt ?? 0),
  }
  const page = paginateRows(tags, url, ({ tag }) => tag)
  const list = renderHtmlTable('Release tags by prefix, newest first', page.rows, [
    { title: 'Tag', cell: ({ tag }) => html`<a href="${updateQueryString(url, { version: tag })}">${tag}</a>` },
    { title: 'Object', cell: ({ commit }) => html`<code>${commit}</code>` },
  ])
  const content =
    tags.length === 0
      ? html`<p class="soft">No release tag is known. Use a branch or a commit as <code>ref</code>.</p>`
      : html`${list}${renderPager(url, formatCountWithNoun(tags.length, 'tag'), page)}`
  return html`${renderCatalogEntryHeader(context, cached, { kind: 'repository', facts, snippet: { caption: 'main.tf', code }, note: ' for git' })}
${renderSection('Release tags', 'Each tag stays at the commit where the mirror first saw it.', content)}`
}

/** Tags without a prefix come first, and among them the newest, with or without a `v`. */
function compareTags(a: string, b: string): number {
  const byPrefix = Number(UNPREFIXED_TAG.test(b)) - Number(UNPREFIXED_TAG.test(a))
  return byPrefix || b.replace(UNPREFIXED_TAG, '').localeCompare(a.replace(UNPREFIXED_TAG, ''), 'en', { numeric: true })
}
