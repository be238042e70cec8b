import { html } from 'hono/html'
import { expect, test } from 'vitest'
import type { HtmlMarkup } from '../../../src/server/ui/code-block.ts'
import { renderForwardOnlyPager, renderPager, updateQueryString } from '../../../src/server/ui/elements.ts'
import { renderPageLayout } from '../../../src/server/ui/layout.ts'

const FIRST_PAGE = new URL('http://mirror.example/console/jobs?result=failed')

function follow(label: 'Previous' | 'Next', url: URL, next?: string): URL | undefined {
  const href = new RegExp(`href="([^"]*)">${label}`).exec(String(renderForwardOnlyPager(url, next)))?.[1]
  return href === undefined ? undefined : new URL(href.replaceAll('&amp;', '&'), url)
}

function pageForward(cursors: readonly string[]): URL {
  return cursors.reduce((url, cursor) => follow('Next', url, cursor) ?? url, FIRST_PAGE)
}

function listEarlierPages(url: URL): URL[] {
  const previous = follow('Previous', url)
  return previous === undefined ? [] : [previous, ...listEarlierPages(previous)]
}

test('Previous leads back through a list that can only be read forward, and keeps its filters', () => {
  const pages = listEarlierPages(pageForward(['a&b', 'c d', 'e']))
  expect(pages.map(({ searchParams }) => searchParams.get('cursor'))).toEqual(['c d', 'a&b', null])
  expect(pages.at(-1)?.href).toBe(FIRST_PAGE.href)
})

test('the links of a pager stay short after many pages, and Previous never skips a page', () => {
  const cursors = Array.from({ length: 200 }, (_, page) => String(page).padEnd(100, '.'))
  const last = pageForward(cursors)
  const earlier = listEarlierPages(last).map(({ searchParams }) => searchParams.get('cursor'))
  expect(last.href.length).toBeLessThan(2_500)
  expect(earlier.toReversed()).toEqual(cursors.slice(-19, -1))
})

test('another filter starts at the first page, without a way back', () => {
  expect(updateQueryString(pageForward(['a', 'b']), { result: 'all' })).toBe('?result=all')
})

test('a page has a link that skips to its first pager, unless it has no other pages', () => {
  const listAnchors = (main: HtmlMarkup) =>
    renderPageLayout({ title: '', header: html``, main }).html.match(/\w+="#?page-links"/g)
  const pager = renderPager(FIRST_PAGE, '', { next: 'a' })
  expect(listAnchors(html`${pager}${pager}`)).toEqual(['href="#page-links"', 'id="page-links"'])
  expect(listAnchors(renderPager(FIRST_PAGE, '1 job', { next: undefined }))).toBeNull()
})
