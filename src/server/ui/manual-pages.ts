import { html, raw } from 'hono/html'
import type { InstalledManual } from '../http/routes/manual.ts'
import type { HtmlPageResponse } from '../http/routes/page-routes.ts'
import type { HtmlMarkup } from './code-block.ts'
import { renderEmptyState, renderPageHeading } from './elements.ts'
import { type DocumentationSearchResult, MAX_MANUAL_SEARCH_QUERY_LENGTH, searchDocumentation } from './manual-search.ts'
import { type RenderedMarkdown, renderMarkdown } from './markdown.ts'
import { type PublicSiteInfo, renderPublicPage } from './public-layout.ts'

/** Stands in for the mirror while relative links are resolved. */
const BASE = 'https://manual.invalid/'
const INDEX_IN_README = /\n## Documentation\r?\n(.*?)(?:\n## |$)/s
/** Matches the text just before a relative URL in sanitized HTML. */
const RELATIVE_URL = /(<(?:a|img) [^>]*?(?:href|src)=")(?!\w+:)(#?)/g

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
${query === '' ? raw(await renderIndex(manual, site)) : resultList(await searchDocumentation(manual, query), site)}`
    return renderPublicPage(site, 'Manual', { title: query === '' ? 'Manual' : `${query} · Manual`, main })
  }
  const text = path.endsWith('.md') ? await manual.read(path) : undefined
  if (text === undefined) return undefined
  const { html: content, headings } = render(manual, path, text.toString(), 1)
  const sections = headings.filter(({ level }) => level === 2)
  const main = html`<div class="manual">
<nav aria-label="On this page">${searchForm(site)}<a href="${site.root}docs/">All pages</a>
${sections.length > 0 && html`<ul>${sections.map(({ id, text }) => html`<li><a href="#${id}">${text}</a></li>`)}</ul>`}</nav>
<article class="prose">${raw(fitTables(content))}</article>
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

/** The README's section, with its links adjusted to work from `docs/`. */
async function renderIndex(manual: InstalledManual, { root }: PublicSiteInfo): Promise<string> {
  const [, section = ''] = INDEX_IN_README.exec(String(await manual.read('README.md'))) ?? []
  const { html: content } = render(manual, 'README.md', section.replaceAll(/^##/gm, ''), 2)
  const linked = content.replaceAll(RELATIVE_URL, (_, tag, hash) => tag + root + (hash && 'README.md#'))
  return `<div class="prose contents">${linked}</div>`
}

/** Lets long names wrap at their dots. Labels each cell with its column title, because phones stack the cells. */
function fitTables(content: string): string {
  return content.replaceAll(/<table.*?<\/table>/gs, (table) => {
    const labels = (table.match(/<th\b.*?<\/th>/gs) ?? []).map((title) => title.replaceAll(/<[^>]*>|"/g, ''))
    let cell = 0
    return table
      .replaceAll(/<td><code>[^<]{26,}/g, (name) => name.replaceAll('.', '.<wbr>'))
      .replaceAll('<td', () => `<td data-label="${labels[cell++ % labels.length] ?? ''}"`)
  })
}

function searchForm({ root }: PublicSiteInfo, query = ''): HtmlMarkup {
  return html`<form class="search" role="search" action="${root}docs/"><input type="search" name="q" value="${query}" maxlength="${MAX_MANUAL_SEARCH_QUERY_LENGTH}" aria-label="Search the manual" placeholder="Search the manual"><button>Search</button></form>`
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
