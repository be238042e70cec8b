import MarkdownIt from 'markdown-it'
import { type SanitizeHtmlOptions, sanitizeUntrustedHtml } from './safe-html.ts'
import { annotateTableCells } from './table-cells.ts'

/** A table cell takes three tokens. */
const MAX_BLOCK_TOKENS = 100_000
/** Characters. */
const MAX_HTML_LENGTH = 1_000_000

/** The first line of one of GitHub's alerts, such as `> [!WARNING]`. */
const ALERT = /(?<=<blockquote>\n<p>)\[!([A-Z])([A-Z]+)\]/g

const markdown = new MarkdownIt({ html: true })
type Token = ReturnType<typeof markdown.parse>[number]

// Short rows are filled up to the width of their table, so a small text can have millions of cells.
markdown.block.State = class extends markdown.block.State {
  override push(...token: Parameters<InstanceType<typeof markdown.block.State>['push']>): Token {
    if (this.tokens.length >= MAX_BLOCK_TOKENS) throw tooLarge()
    return super.push(...token)
  }
}

export interface RenderedMarkdown {
  readonly html: string
  /** `level` is 1 for `#`. */
  readonly headings: readonly { readonly level: number; readonly id: string; readonly text: string }[]
}

/**
 * Renders Markdown and its harmless HTML. The output is safe for any input, but the time is unbounded, so use
 * `ModuleReader` for untrusted text.
 * @throws RangeError if the result would be too large
 */
export function renderMarkdown(text: string, options: SanitizeHtmlOptions): RenderedMarkdown {
  const tokens = markdown.parse(text, {})
  // Each use of a link reference repeats its URL and title, which takes no memory until the HTML is put together.
  const attributes = tokens.flatMap(({ children }) => children ?? []).flatMap(({ attrs }) => attrs ?? [])
  if (attributes.reduce((sum, [, value]) => sum + String(value).length, 0) > MAX_HTML_LENGTH) throw tooLarge()
  const headings = identifyHeadings(tokens).map((heading) => ({ ...heading, id: options.idPrefix + heading.id }))
  const unsafe = markdown.renderer.render(tokens, markdown.options, {})
  const html = sanitizeUntrustedHtml(
    unsafe.replaceAll(ALERT, (_, first, rest) => `<strong>${first}${rest.toLowerCase()}</strong><br>`),
    options,
  )
  if (html.length > MAX_HTML_LENGTH) throw tooLarge()
  const annotated = annotateTableCells(html)
  return { html: annotated.length > MAX_HTML_LENGTH ? html : annotated, headings }
}

/** A heading, and the plain text up to the next heading. */
export interface MarkdownSection {
  readonly id: string
  readonly heading: string
  /** Paragraphs, code blocks and table rows. */
  readonly blocks: string[]
}

/** Splits trusted Markdown at its headings. The ids are those of `renderMarkdown`. */
export function splitMarkdownSections(text: string): MarkdownSection[] {
  const tokens = markdown.parse(text, {})
  const sections = identifyHeadings(tokens).map(({ id, text }): MarkdownSection => ({ id, heading: text, blocks: [] }))
  const cells: string[] = []
  let current = -1
  for (const [index, { type, content }] of tokens.entries()) {
    const blocks = sections[current]?.blocks ?? []
    if (type === 'heading_open') current++
    else if (type === 'paragraph_open') blocks.push(plainText(tokens[index + 1]))
    else if (type === 'fence') blocks.push(content.replaceAll(/\s+/g, ' ').trim())
    else if (type === 'td_open') cells.push(plainText(tokens[index + 1]))
    else if (type === 'tr_close' && cells.length > 0) blocks.push(cells.splice(0).join(' · '))
  }
  return sections
}

function plainText(inline: Token | undefined): string {
  return (inline?.children ?? []).map(getTokenText).join('').trim()
}

function getTokenText({ type, content }: Token): string {
  if (type === 'html_inline') return ''
  return type.endsWith('break') ? ' ' : content
}

/** Gives the headings the ids that they have on GitHub. */
function identifyHeadings(tokens: readonly Token[]): RenderedMarkdown['headings'] {
  const uses = new Map<string, number>()
  return tokens.flatMap((token, index) => {
    if (token.type !== 'heading_open') return []
    const text = plainText(tokens[index + 1])
    const slug = text
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-')
    const count = uses.get(slug) ?? 0
    uses.set(slug, count + 1)
    const id = count === 0 ? slug : `${slug}-${count}`
    token.attrSet('id', id)
    return { level: Number(token.tag.slice(1)), id, text }
  })
}

function tooLarge(): RangeError {
  return new RangeError('the rendered Markdown would be too large')
}
