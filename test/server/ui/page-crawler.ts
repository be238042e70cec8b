import type { Page } from 'playwright-core'

/** Values of these parameters choose another view, and those of the others only another subject. */
const VIEW_PARAMETERS = ['kind', 'group']
const LINKS = `[...document.querySelectorAll('a[href]:not([download])')].map((link) => link.href)`

/**
 * Follows the links from `starts`, and stops at one page of each kind while `page` shows it. It stays on the hosts of
 * `starts`, and sends no form.
 */
export async function* crawlPages(page: Page, starts: readonly string[]): AsyncGenerator<string> {
  const hosts = new Set(starts.map((start) => new URL(start).host))
  const kinds = new Set(starts.map((start) => getPageKind(new URL(start))))
  const queue = [...starts]
  for (const address of queue) {
    await page.goto(address)
    for (const link of await page.evaluate<string[]>(LINKS)) {
      const url = new URL(link)
      const kind = getPageKind(url)
      if (!hosts.has(url.host) || !isPage(url) || kinds.has(kind)) continue
      kinds.add(kind)
      queue.push(link)
    }
    yield address
  }
}

function isPage({ pathname, search }: URL): boolean {
  return /^\/(?:console\/|browse\/|docs\/(?:[\w-]+\.md)?$|$)/.test(pathname) && !/csv/.test(pathname + search)
}

function getPageKind({ pathname, searchParams }: URL): string {
  const path = pathname.startsWith('/browse/') ? pathname.replaceAll(/(?<=^\/browse\/[^/]+\/.*)[^/]+/g, '*') : pathname
  // The page of an item differs for providers, modules, repositories and versions.
  const subject = pathname.endsWith('/item') ? searchParams.get('q')?.replaceAll(/[^/ ]/g, '') : ''
  return [path, subject, ...VIEW_PARAMETERS.map((name) => searchParams.get(name))].join('|')
}
