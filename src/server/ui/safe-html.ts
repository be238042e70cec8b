import sanitizeHtml, { type Attributes, type Tag } from 'sanitize-html'

const TAGS = [
  ...['h1', 'h2', 'h3', 'h4', 'h5', 'h6', 'p', 'div', 'span', 'br', 'hr', 'blockquote', 'pre', 'details', 'summary'],
  ...['ul', 'ol', 'li', 'dl', 'dt', 'dd', 'table', 'caption', 'thead', 'tbody', 'tfoot', 'tr', 'th', 'td'],
  ...[
    'a',
    'img',
    'b',
    'strong',
    'i',
    'em',
    'u',
    's',
    'del',
    'ins',
    'sub',
    'sup',
    'small',
    'code',
    'kbd',
    'samp',
    'var',
  ],
]
/** These keep only their content. Any other tag is shown as text, since it is usually a placeholder like `<region>`. */
const INLINE_WRAPPERS = /^(?:picture|source|video|font|big|tt|abbr|cite|q|mark|strike|nobr|wbr|colgroup|col)$/
const BLOCK_WRAPPERS = /^(?:center|section|article|header|footer|nav|aside|figure|figcaption)$/
/** As on GitHub, these are escaped first. Otherwise a `<title>` in a sentence would swallow the rest of the page. */
const RAW_TEXT_TAG = /<(?=\/?(?:title|textarea|style|xmp|iframe|noembed|noframes|script|plaintext)\b)/gi
/** What is left of a linked image without a description. */
const EMPTY_LINK = /<a href="[^"]*">\s*<span><\/span>\s*<\/a>/g
const MAX_DEPTH = 100

export interface SanitizeHtmlOptions {
  /** True if a relative URL leads somewhere. Other relative links and all other images become their text. */
  readonly isServed: (url: string) => boolean
  /** The level of the top headings. */
  readonly topLevel: number
  /** Keeps ids apart from those of the surrounding page. */
  readonly idPrefix: string
}

/** Removes scripts, styles, external images, and all absolute links except http, https and mailto. */
export function sanitizeUntrustedHtml(html: string, { isServed, topLevel, idPrefix }: SanitizeHtmlOptions): string {
  let level = topLevel - 1
  const transform = (name: string, written: Attributes): Tag => {
    const { id, href, style = '', ...attribs } = written
    const anchor = id ?? (name === 'a' ? written.name : undefined)
    if (anchor) attribs.id = idPrefix + anchor
    // The content security policy forbids inline styles.
    const [, align] = /text-align: ?(center|right)/.exec(style) ?? []
    if (align !== undefined) attribs.align = align
    if (href?.startsWith('#')) attribs.href = `#${idPrefix}${href.slice(1)}`
    else if (href !== undefined && (/^(?:https?:\/\/|mailto:)/i.test(href) || isServed(href))) attribs.href = href
    if (/^h[1-6]$/.test(name)) {
      // Screen readers expect no level to be skipped.
      level = Math.min(6, level + 1, Number(name.slice(1)) + topLevel - 1)
      return { tagName: `h${level}`, attribs }
    }
    const isInline = INLINE_WRAPPERS.test(name) || (name === 'a' && attribs.href === undefined)
    if (isInline) return { tagName: 'span', attribs }
    return { tagName: BLOCK_WRAPPERS.test(name) ? 'div' : name, attribs }
  }
  const image = (tagName: string, { src = '', alt = '' }: Attributes): Tag =>
    isServed(src) ? { tagName, attribs: { src, alt } } : { tagName: 'span', attribs: {}, text: alt }
  const safe = sanitizeHtml(html.replaceAll(RAW_TEXT_TAG, '&lt;'), {
    allowedTags: TAGS,
    allowedAttributes: {
      '*': ['id', 'align'],
      a: ['href', 'title'],
      img: ['src', 'alt'],
      ol: ['start'],
      details: ['open'],
      th: ['colspan', 'rowspan'],
      td: ['colspan', 'rowspan'],
    },
    allowedClasses: { code: ['language-*'] },
    allowedSchemes: ['http', 'https', 'mailto'],
    disallowedTagsMode: 'escape',
    nestingLimit: MAX_DEPTH,
    transformTags: { img: image, '*': transform },
  })
  // What scrolls must be reachable by keyboard. In sanitized HTML, only tags have a `<`.
  return safe
    .replaceAll(EMPTY_LINK, '')
    .replaceAll('<pre', '<pre tabindex="0"')
    .replaceAll('<table', '<div class="scroll" tabindex="0"><table')
    .replaceAll('</table>', '</table></div>')
}
