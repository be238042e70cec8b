import type { Ask, TestMirror } from '../../fixtures/mirror-fixture.ts'

/** Injected wherever a page shows text from origins or users. */
export const MARKUP = '<img src=x onerror=alert(1)><script>alert(1)</script>!'

/** Requests a page as a browser does. `text` is the content of `<main>`, without tags. */
export async function visit(mirror: TestMirror, path: string, { headers }: Ask = {}) {
  const response = await mirror.request(path, { headers: { ...headers, accept: 'text/html' } })
  const html = response.body.toString()
  return { ...response, html, text: mainText(html) }
}

export function mainText(html: string): string {
  const [, main = ''] = /<main id="main">(.*)<\/main>/s.exec(html) ?? []
  return main
    .replaceAll('<wbr>', '')
    .replaceAll(/<[^>]*>/g, ' ')
    .replaceAll(/\s+/g, ' ')
}
