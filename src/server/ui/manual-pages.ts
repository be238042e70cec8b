import { html, raw } from 'hono/html'
import type { InstalledManual } from '../http/routes/manual.ts'
import type { HtmlPageResponse } from '../http/routes/page-routes.ts'
import type { HtmlMarkup } from './code-block.ts'
import { renderEmptyState, renderPageHeading } from './elements.ts'
import { addCopyButtons } from './manual-code-blocks.ts'
import { type DocumentationSearchResult, MAX_MANUAL_SEARCH_QUERY_LENGTH, searchDocumentation } from './manual-search.ts'
import { type RenderedMarkdown, renderMarkdown } from './markdown.ts'
import { type PublicSiteInfo, renderPublicPage } from './public-layout.ts'

/** Stands in for the mirror while relative links are resolved. */
const BASE = 'https://manual.invalid/'

/**
 * Renders a Markdown file of the manual. `docs/` is the index, or the search results with `?q=`. Returns undefined for
 * any other path.
 */
export async function renderManualPage(
  manual: InstalledManual,
  path: string,
  site: PublicSiteInfo,
  url: URL,
): Promise<HtmlPageResponse | undefined> {
  if (path === 'docs/') {
    const query = (url.searchParams.get('q') ?? '').trim().slice(0, MAX_MANUAL_SEARCH_QUERY_LENGTH)
    const main = html`${renderPageHeading('Manual', 'The documentation of the version that runs here.', searchForm(site, query))}
${query === '' ? raw(await renderIndex(manual)) : resultList(await searchDocumentation(manual, query), site)}`
    return renderPublicPage(site, 'Manual', { title: query === '' ? 'Manual' : `${query} · Manual`, main })
  }
  const text = path.endsWith('.md') ? await manual.read(path) : undefined
  if (text === undefined) return undefined
  const { html: content, headings } = render(manual, path, text.toString(), 1)
  const sections = headings.filter(({ level }) => level === 2)
  const main = html`<div class="manual">
<nav aria-label="On this page">${searchForm(site)}<a href="${site.root}docs/">All pages</a>
${sections.length > 0 && html`<ul>${sections.map(({ id, text }) => html`<li><a href="#${id}">${text}</a></li>`)}</ul>`}</nav>
<article class="prose">${raw(addCopyButtons(wrapLongNames(content)))}</article>
</div>`
  return renderPublicPage(site, 'Manual', { title: headings[0]?.text ?? path, main })
}

function render(manual: InstalledManual, path: string, text: string, topLevel: number): RenderedMarkdown {
  const isServed = (url: string): boolean => {
    const [target = ''] = URL.parse(url, BASE + path)?.href.split('#') ?? []
    return manual.paths.some((each) => BASE + each === target)
  }
  return renderMarkdown(text, { isServed, topLevel, idPrefix: '' })
}

/** The table of contents without its title, because the page has its own heading. */
async function renderIndex(manual: InstalledManual): Promise<string> {
  const path = 'docs/README.md'
  const text = String((await manual.read(path)) ?? '').replace(/^# .*/, '')
  return `<div class="prose contents">${render(manual, path, text.replaceAll(/^#/gm, ''), 2).html}</div>`
}

/** Lets long names in table cells wrap at their dots. */
function wrapLongNames(content: string): string {
  return content.replaceAll(/(?<=<td[^<>]*><code>)[^<]{26,}/g, (name) => name.replaceAll('.', '.<wbr>'))
}

function searchForm({ root }: PublicSiteInfo, query = ''): HtmlMarkup {
  const input = html`<input type="search" name="q" value="${query}" maxlength="${MAX_MANUAL_SEARCH_QUERY_LENGTH}" aria-label="Search the manual" placeholder="Search the manual">`
  return html`<form class="search" role="search" action="${root}docs/">${input}<button>Search</button></form>`
}

function resultList(results: readonly DocumentationSearchResult[], { root }: PublicSiteInfo): HtmlMarkup {
  if (results.length === 0)
    return renderEmptyState(
      'Nothing in the manual matches',
      html`<p>Try other words, a setting or an error code, or see <a href="${root}docs/">all pages</a>.</p>`,
    )
  return html`<ol class="results" aria-label="Search results">${results.map(
    ({ path, page, id, heading, excerpt }) =>
      html`<li>${page !== heading && html`<small>${page}</small>`}<h2><a href="${root}${path}#${id}">${heading}</a></h2>
<p>${excerpt.map((part, index) => (index % 2 === 1 ? html`<mark>${part}</mark>` : part))}</p></li>`,
  )}</ol>`
}
