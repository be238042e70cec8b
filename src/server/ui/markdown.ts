import { raw } from 'hono/html'
import MarkdownIt from 'markdown-it'
import type { Markup } from './code-block.ts'

const markdown = new MarkdownIt({ html: false })
type Token = ReturnType<typeof markdown.parse>[number]

/** Raw HTML is shown as text. These tags and comments, which terraform-docs writes, are dropped instead. */
const LAYOUT_TAGS = /<!--[^<>]{0,200}-->|<a name="[^"<>]{0,200}"><\/a>|<\/?(?:pre|details|summary)>|<img [^<>]{0,500}>/g
const ANCHOR = /<a name="([\w-]{1,200})"><\/a>/
const LINE_BREAK = /<br ?\/?>/

// What scrolls must be reachable by keyboard.
markdown.renderer.rules.table_open = () => '<div class="scroll" tabindex="0"><table>'
markdown.renderer.rules.table_close = () => '</table></div>'
markdown.renderer.rules.fence = markdown.renderer.rules.code_block = (tokens, index) =>
  `<pre tabindex="0"><code>${markdown.utils.escapeHtml(tokens[index]?.content ?? '')}</code></pre>`
markdown.renderer.rules.text = (tokens, index) =>
  (tokens[index]?.content ?? '').replace(LAYOUT_TAGS, '').split(LINE_BREAK).map(markdown.utils.escapeHtml).join('<br>')

export interface MarkdownOptions {
  /** True if a relative URL leads somewhere. Other relative links and all other images become their text. */
  readonly isServed: (url: string) => boolean
  /** The level of the top headings. */
  readonly topLevel: number
  /** Keeps the ids of headings apart from those of the surrounding page. */
  readonly idPrefix: string
}

export interface RenderedMarkdown {
  readonly content: Markup
  readonly headings: readonly { readonly level: number; readonly id: string; readonly text: string }[]
}

/** Renders untrusted Markdown: no raw HTML, no external images, and no links but http, https and mailto. */
export function renderMarkdown(text: string, options: MarkdownOptions): RenderedMarkdown {
  const tokens = markdown.parse(text, {})
  const headings: RenderedMarkdown['headings'][number][] = []
  const uses = new Map<string, number>()
  let level = options.topLevel - 1
  for (const [index, token] of tokens.entries()) {
    // The alignment of table cells is an inline style, which the content security policy forbids.
    token.attrs = token.attrs?.filter(([name]) => name !== 'style') ?? null
    const anchor = ANCHOR.exec(token.content)?.[1]
    if (anchor !== undefined && token.type === 'inline') tokens[index - 1]?.attrSet('id', options.idPrefix + anchor)
    restrictLinks(token.children ?? [], options)
    if (token.type === 'heading_close') token.tag = `h${level}`
    if (token.type !== 'heading_open') continue
    // Screen readers expect no level to be skipped.
    level = Math.min(6, level + 1, Number(token.tag.slice(1)) + options.topLevel - 1)
    const title = (tokens[index + 1]?.children ?? [])
      .map(({ content }) => content.replace(LAYOUT_TAGS, ''))
      .join('')
      .trim()
    const slug = title
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-')
    const count = uses.get(slug) ?? 0
    uses.set(slug, count + 1)
    const id = `${options.idPrefix}${slug}${count === 0 ? '' : `-${count}`}`
    token.tag = `h${level}`
    token.attrSet('id', id)
    headings.push({ level, id, text: title })
  }
  return { content: raw(markdown.renderer.render(tokens, markdown.options, {})), headings }
}

function restrictLinks(tokens: readonly Token[], { isServed, idPrefix }: MarkdownOptions): void {
  let isDropped = false
  for (const token of tokens) {
    if (token.type === 'image' && !isServed(String(token.attrGet('src')))) token.type = 'text'
    if (token.type === 'link_close') token.hidden = isDropped
    if (token.type !== 'link_open') continue
    const href = String(token.attrGet('href'))
    if (href.startsWith('#')) token.attrSet('href', `#${idPrefix}${href.slice(1)}`)
    isDropped = !/^(?:https?:\/\/|mailto:|#)/i.test(href) && !isServed(href)
    token.hidden = isDropped
  }
}
