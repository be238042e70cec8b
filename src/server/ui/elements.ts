import { html } from 'hono/html'
import type { ErrorDocument } from '../http/responses/error-response.ts'
import type { Markup } from './code-block.ts'
import { formatSentence } from './format.ts'

/** A value for an HTML template. Strings are escaped, and false and undefined are left out. */
export type Content = Markup | string | false | undefined | readonly Content[]

export interface Column<Row> {
  readonly title: string
  readonly cell: (row: Row) => Content
  /** A CSS class, such as `number` or `short`. */
  readonly style?: string
}

/** A table whose first column names the rows. On narrow screens, each row becomes a card. */
export function table<Row>(caption: string, rows: readonly Row[], columns: readonly (Column<Row> | false)[]): Markup {
  const shown = columns.filter((column) => column !== false)
  const cells = (row: Row) =>
    shown.map(({ title, cell, style }, index) =>
      index === 0
        ? html`<th scope="row" class="${style}">${cell(row)}</th>`
        : html`<td class="${style}" data-label="${title}">${cell(row) || '–'}</td>`,
    )
  return html`<table class="list"><caption class="unseen">${caption}</caption>
<thead><tr>${shown.map(({ title, style }) => html`<th scope="col" class="${style}">${title}</th>`)}</tr></thead>
<tbody>${rows.map((row) => html`<tr>${cells(row)}</tr>\n`)}</tbody></table>`
}

/** A section with its heading on the left. Text in `aside` is shown as a key figure. */
export function section(title: string, aside: Content, content: Content): Markup {
  const id = title.toLowerCase().replaceAll(' ', '-')
  const key = typeof aside === 'string' && aside !== '' ? html`<p class="key">${aside}</p>` : aside
  return html`<section aria-labelledby="${id}"><div><h2 id="${id}">${title}</h2>${key}</div><div>${content}</div></section>\n`
}

/** The title of a page, with a line below it, and something at its right. */
export function heading(title: Content, lead?: Content, end?: Content): Markup {
  return html`<div class="head"><div><h1>${title}</h1>${lead && html`<p class="soft">${lead}</p>`}</div>${end}</div>`
}

/** Says what an empty list means, and what to do next. */
export function emptyState(title: string, advice: Content): Markup {
  return html`<div class="empty"><h2>${title}</h2>${advice}</div>`
}

/** Links to the neighboring pages of a list, whose query parameter is `cursor`. */
export function pager(
  url: URL,
  summary: Content,
  cursors: { next?: string | undefined; previous?: string | undefined },
): Markup {
  const link = (label: string, cursor: string | undefined) =>
    cursor !== undefined && html`<a class="button" href="${withQuery(url, { cursor })}">${label}</a>`
  return html`<nav class="pager" aria-label="Pages"><span>${summary}</span><div>${link('Previous', cursors.previous)}${link('Next', cursors.next)}</div></nav>`
}

/** The pager of a list that can only be read forward. */
export function forwardPager(url: URL, next: string | undefined): Content {
  const first = url.searchParams.has('cursor') && html`<a href="${withQuery(url, {})}">Back to the first page</a>`
  return Boolean(first || next) && pager(url, first, { next })
}

export function positionIn({ searchParams }: URL): { after?: string } {
  const after = searchParams.get('cursor')
  return after ? { after } : {}
}

/** One page of rows that are all in memory. `cursor` is the key of the first row. */
export function pageOf<Row>(rows: readonly Row[], url: URL, keyOf: (row: Row) => string, size = 50) {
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

/** A link to the same page with other query parameters. Empty ones are left out, and so is the old cursor. */
export function withQuery({ searchParams }: URL, changes: Readonly<Record<string, string>>): string {
  const all = Object.entries({ ...Object.fromEntries(searchParams), cursor: '', ...changes })
  return `?${new URLSearchParams(all.filter(([, value]) => value !== ''))}`
}

/** Allows a line break after each slash. */
export function breakable(name: string): Markup {
  return html`${name.split(/(?<=\/)/).map((part, index) => html`${index > 0 && html`<wbr>`}${part}`)}`
}

const STATES = { good: 'ok dot', warning: 'warn square', bad: 'bad square', open: 'off ring', none: 'off dash' }

/** A state as a shape, a color and a word. */
export function badge(state: keyof typeof STATES, word: Content): Markup {
  return html`<span class="${STATES[state]}">${word}</span>`
}

/** Says why a page or a part of it failed. */
export function errorNotice({ error, code, request_id }: ErrorDocument): Markup {
  return html`<div class="notice" role="alert"><p>${formatSentence(error)}</p><p><small><code>${code}</code>, request <code>${request_id}</code></small></p></div>`
}
