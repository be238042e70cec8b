import { html } from 'hono/html'
import { type CachedAddress, isCached } from '../../operations/catalog/cached-address.ts'
import type { Markup } from '../code-block.ts'
import { pageOf, pager, section, table, withQuery } from '../elements.ts'
import { formatCount, formatDate } from '../format.ts'
import { formatSize } from '../state-line.ts'
import { identifier, subject } from './address-facts.ts'
import type { CatalogVisit } from './catalog-visit.ts'

/** A git repository: its snippet, and its release tags. */
export async function repositoryPage(visit: CatalogVisit, cached: CachedAddress): Promise<Markup> {
  const { catalog, url } = visit
  const tags = [...(await catalog.details.releaseTags(cached.address))]
    .map(([ref, commit]) => ({ tag: ref.replace('refs/tags/', ''), commit }))
    .sort((a, b) => b.tag.localeCompare(a.tag, 'en', { numeric: true }))
  const chosen =
    tags.find(({ tag }) => tag === url.searchParams.get('version')) ?? tags.find(({ tag }) => !/\d-/.test(tag))
  // Azure DevOps treats the `.git` suffix as part of the name.
  const source = `${cached.address}${cached.path.includes('/_git/') ? '' : '.git'}${chosen ? `?ref=${encodeURIComponent(chosen.tag)}` : ''}`
  const code = `module "${identifier(cached.path.split('/').at(-1) ?? '')}" {\n  source = "${source}"\n}\n`
  const facts = {
    Size: formatSize(cached.size),
    'Last changed': formatDate(cached.items.find(isCached)?.cachedAt ?? 0),
  }
  const page = pageOf(tags, url, ({ tag }) => tag)
  const list = table('Release tags, newest first', page.rows, [
    { title: 'Tag', cell: ({ tag }) => html`<a href="${withQuery(url, { version: tag })}">${tag}</a>` },
    { title: 'Object', cell: ({ commit }) => html`<code>${commit}</code>` },
  ])
  const content =
    tags.length === 0
      ? html`<p class="soft">No release tag is known. Use a branch or a commit as <code>ref</code>.</p>`
      : html`${list}${pager(url, formatCount(tags.length, 'tag'), page)}`
  return html`${subject(visit, cached, { kind: 'repository', facts, snippet: { caption: 'main.tf', code }, note: ' for git' })}
${section('Release tags', 'Each tag stays at the commit where the mirror first saw it.', content)}`
}
