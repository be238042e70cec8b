import type { MirrorRequestOptions, TestMirror } from '../../fixtures/mirror-fixture.ts'

/** Injected wherever a page shows text from origins or users. */
export const XSS_PAYLOAD = '<img src=x onerror=alert(1)><script>alert(1)</script>!'

/** Requests a page as a browser does. `text` is the content of `<main>`, without tags. */
export async function fetchHtmlPage(mirror: TestMirror, path: string, { headers }: MirrorRequestOptions = {}) {
  const response = await mirror.request(path, { headers: { ...headers, accept: 'text/html' } })
  const html = response.body.toString()
  return { ...response, html, text: extractMainText(html) }
}

export function extractMainText(html: string): string {
  const [, main = ''] = /<main id="main">(.*)<\/main>/s.exec(html) ?? []
  return main
    .replaceAll('<wbr>', '')
    .replaceAll(/<[^>]*>/g, ' ')
    .replaceAll(/\s+/g, ' ')
}
