import { html, raw } from 'hono/html'
import type { ErrorResponseBody } from '../http/responses/error-response.ts'
import type { HtmlMarkup } from './code-block.ts'
import { formatAsSentence } from './format.ts'
import { hasLongText } from './table-cells.ts'

/** A value for an HTML template. Strings are escaped, and false and undefined are left out. */
export type HtmlContent = HtmlMarkup | string | false | undefined | readonly HtmlContent[]

export interface HtmlTableColumn<Row> {
  readonly title: string
  readonly cell: (row: Row) => HtmlContent
  /** A CSS class, such as `number` or `short`. */
  readonly style?: string
}

/** A table whose first column names the rows. On narrow screens, each row becomes a card. */
export function renderHtmlTable<Row>(
  caption: string,
  rows: readonly Row[],
  columns: readonly (HtmlTableColumn<Row> | false)[],
): HtmlMarkup {
  const shown = columns.filter((column) => column !== false)
  const cells = (row: Row) =>
    shown.map(({ title, cell, style }, index) => {
      if (index === 0) return html`<th scope="row" class="${style}">${cell(row)}</th>`
      const content = html`${cell(row) || '–'}`
      return html`<td class="${style}${hasLongText(String(content)) && ' long'}" data-label="${title}">${content}</td>`
    })
  return html`<table class="list"><caption class="unseen">${caption}</caption>
<thead><tr>${shown.map(({ title, style }) => html`<th scope="col" class="${style}">${title}</th>`)}</tr></thead>
<tbody>${rows.map((row) => html`<tr>${cells(row)}</tr>\n`)}</tbody></table>`
}

/** A section with its heading on the left. Text in `aside` is shown as a key figure. */
export function renderSection(title: string, aside: HtmlContent, content: HtmlContent): HtmlMarkup {
  return renderSectionAround(title, aside, html`<div>${content}</div>`)
}

/** As `renderSection`, for content that is one element. */
export function renderSectionAround(title: string, aside: HtmlContent, element: HtmlMarkup): HtmlMarkup {
  const id = title.toLowerCase().replaceAll(' ', '-')
  const key = typeof aside === 'string' && aside !== '' ? html`<p class="key">${aside}</p>` : aside
  return html`<section aria-labelledby="${id}"><div><h2 id="${id}">${title}</h2>${key}</div>${element}</section>\n`
}

/** The title of a page, with a line below it, and something at its right. */
export function renderPageHeading(title: HtmlContent, lead?: HtmlContent, end?: HtmlContent): HtmlMarkup {
  return html`<div class="head"><div><h1>${title}</h1>${lead && html`<p class="soft">${lead}</p>`}</div>${end}</div>`
}

/** Says what an empty list means, and what to do next. */
export function renderEmptyState(title: string, advice: HtmlContent): HtmlMarkup {
  return html`<div class="empty"><h2>${title}</h2>${advice}</div>`
}

const PAGER_TAG = '<nav class="pager" aria-label="Pages"'
/** The query parameter with the cursors of the pages that led to this one. The first page has an empty cursor. */
const TRAIL = 'back'
/** Reverse proxies limit the length of a URL. */
const MAX_TRAIL_LENGTH = 2_000

type PageCursor = string | undefined

/**
 * Links to the neighboring pages of a list, whose query parameter is `cursor`. A list that can only be read forward has
 * no `previous`, so its links carry the way back.
 */
export function renderPager(
  url: URL,
  summary: HtmlContent,
  cursors: { next: PageCursor } | { next: PageCursor; previous: PageCursor },
  fragment = '',
): HtmlMarkup {
  const link = (label: string, cursor: PageCursor, trail: readonly string[] = []) =>
    cursor !== undefined &&
    html`<a class="button" href="${updateQueryString(url, { cursor })}${encodeTrail(trail)}${fragment}">${label}</a>`
  const trail = url.searchParams.getAll(TRAIL)
  const current = url.searchParams.get('cursor') ?? ''
  const links =
    'previous' in cursors
      ? [link('Previous', cursors.previous), link('Next', cursors.next)]
      : [link('Previous', trail.at(-1), trail.slice(0, -1)), link('Next', cursors.next, [...trail, current])]
  if (!links.some(Boolean)) return html`<div class="pager"><span>${summary}</span></div>`
  return html`${raw(PAGER_TAG)}><span>${summary}</span><div>${links}</div></nav>`
}

/** Leaves out the oldest cursors if there are too many. */
function encodeTrail(trail: readonly string[]): string {
  let encoded = ''
  for (const cursor of trail.toReversed()) {
    const longer = `&${new URLSearchParams({ [TRAIL]: cursor })}${encoded}`
    if (longer.length > MAX_TRAIL_LENGTH) break
    encoded = longer
  }
  return encoded
}

/** Makes the first pager of a page the target of a link, with which a keyboard skips the rows. */
export function linkToFirstPager(main: HtmlMarkup): { main: HtmlMarkup; skipLink: HtmlContent } {
  const text = String(main)
  if (!text.includes(PAGER_TAG)) return { main, skipLink: false }
  return {
    main: raw(text.replace(PAGER_TAG, `${PAGER_TAG} id="page-links" tabindex="-1"`)),
    skipLink: html`<a class="skip" href="#page-links">Skip to the page links</a>`,
  }
}

/** The pager of a list that can only be read forward. */
export function renderForwardOnlyPager(url: URL, next: string | undefined): HtmlContent {
  const first =
    url.searchParams.has('cursor') && html`<a href="${updateQueryString(url, {})}">Back to the first page</a>`
  return Boolean(first || next) && renderPager(url, first, { next })
}

export function readPageCursor({ searchParams }: URL): { after?: string } {
  const after = searchParams.get('cursor')
  return after ? { after } : {}
}

/** One page of rows that are all in memory. `cursor` is the key of the first row. */
export function paginateRows<Row>(rows: readonly Row[], url: URL, keyOf: (row: Row) => string, size = 50) {
  const cursor = url.searchParams.get('cursor')
  const start = Math.max(
    0,
    rows.findIndex((row) => keyOf(row) === cursor),
  )
  const [before, after] = [rows[Math.max(0, start - size)], rows[start + size]]
  return {
    rows: rows.slice(start, start + size),
    previous: start > 0 && before ? keyOf(before) : undefined,
    next: after && keyOf(after),
  }
}

/** A link to the same page with other query parameters. Empty ones are left out, and so are the old cursors. */
export function updateQueryString({ searchParams }: URL, changes: Readonly<Record<string, string>>): string {
  const all = Object.entries({ ...Object.fromEntries(searchParams), cursor: '', [TRAIL]: '', ...changes })
  return `?${new URLSearchParams(all.filter(([, value]) => value !== ''))}`
}

/**
 * Escapes the content of an element, but not an attribute. The `html` template, or a string as the pattern, would
 * create an object for each character that is escaped.
 */
export function escapeLongText(text: string): HtmlMarkup {
  return raw(text.replaceAll(/&/g, '&amp;').replaceAll(/</g, '&lt;').replaceAll(/>/g, '&gt;'))
}

/** Allows a line break after each slash. */
export function renderBreakableName(name: string): HtmlMarkup {
  return raw(String(escapeLongText(name)).replaceAll(/\/(?!$)/g, '/<wbr>'))
}

const STATES = { good: 'ok dot', warning: 'warn square', bad: 'bad square', open: 'off ring', none: 'off dash' }

/** A state as a shape, a color and a word. */
export function renderStatusBadge(state: keyof typeof STATES, word: HtmlContent): HtmlMarkup {
  return html`<span class="${STATES[state]}">${word}</span>`
}

/** Says why a page or a part of it failed. */
export function renderErrorNotice({ error, code, request_id }: ErrorResponseBody): HtmlMarkup {
  return html`<div class="notice" role="alert"><p>${formatAsSentence(error)}</p><p><small><code>${code}</code>, request <code>${request_id}</code></small></p></div>`
}

/** False if there are none. */
export function renderLines(items: readonly HtmlContent[]): HtmlContent {
  return items.length > 0 && items.map((item) => html`<div>${item}</div>`)
}
