import { html, raw } from 'hono/html'
import type { Manual } from '../http/manual.ts'
import type { HtmlPage } from '../http/page-routes.ts'
import type { Markup } from './code-block.ts'
import { heading, section } from './elements.ts'
import { renderMarkdown } from './markdown.ts'
import { renderPublicPage, type Site } from './public-frame.ts'

/** Stands in for the mirror while relative links are resolved. */
const BASE = 'https://manual.invalid/'

/** Renders a Markdown file of the manual, or for `docs/` the table of contents. Undefined for any other path. */
export async function renderManual(manual: Manual, path: string, site: Site): Promise<HtmlPage | undefined> {
  if (path === 'docs/') return renderPublicPage(site, 'Manual', { title: 'Manual', main: await contents(manual, site) })
  const text = path.endsWith('.md') ? await manual.read(path) : undefined
  if (text === undefined) return undefined
  const isServed = (url: string): boolean => {
    const [target = ''] = URL.parse(url, BASE + path)?.href.split('#') ?? []
    return [...manual.paths, 'docs/adr/'].some((each) => BASE + each === target)
  }
  const { html: content, headings } = renderMarkdown(text.toString(), { isServed, topLevel: 1, idPrefix: '' })
  const sections = headings.filter(({ level }) => level === 2)
  const main = html`<div class="manual">
<nav aria-label="On this page"><a href="${site.root}docs/">All pages</a>
${sections.length > 0 && html`<ul>${sections.map(({ id, text }) => html`<li><a href="#${id}">${text}</a></li>`)}</ul>`}</nav>
<article class="prose">${raw(content)}</article>
</div>`
  return renderPublicPage(site, 'Manual', { title: headings[0]?.text ?? path, main })
}

async function contents(manual: Manual, { root }: Site): Promise<Markup> {
  const first = ['README.md', ...manual.pages.map(({ name }) => `docs/${name}`)]
  const rest = manual.paths.filter((path) => path.endsWith('.md') && !first.includes(path)).sort()
  const list = async (paths: readonly string[]): Promise<{ links: Markup }> => {
    const items: Markup[] = []
    for (const path of paths) {
      const [, title] = /^# (.+)/.exec(String(await manual.read(path))) ?? []
      if (title !== undefined) items.push(html`<li><a href="${root}${path}">${title.replaceAll('`', '')}</a></li>`)
    }
    return { links: html`<ul class="contents">${items}</ul>` }
  }
  const isDecision = (path: string) => path.startsWith('docs/adr/')
  return html`${heading('Manual', 'The documentation of the version that runs here.')}
${section('Start here', '', (await list(first)).links)}
${section('More topics', '', (await list(rest.filter((path) => !isDecision(path)))).links)}
${section('Design decisions', '', (await list(rest.filter(isDecision))).links)}`
}
