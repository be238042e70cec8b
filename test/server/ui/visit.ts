import type { Ask, TestMirror } from '../../fixtures/mirror-fixture.ts'

/** Planted wherever text from origins and users is shown. */
export const MARKUP = '<img src=x onerror=alert(1)><script>alert(1)</script>!'

/** Requests a page as a browser does. `text` is what its main part says, without tags. */
export async function visit(mirror: TestMirror, path: string, { headers }: Ask = {}) {
  const answer = await mirror.ask(path, { headers: { ...headers, accept: 'text/html' } })
  const html = answer.body.toString()
  return { ...answer, html, text: mainText(html) }
}

export function mainText(html: string): string {
  const [, main = ''] = /<main id="main">(.*)<\/main>/s.exec(html) ?? []
  return main
    .replaceAll('<wbr>', '')
    .replaceAll(/<[^>]*>/g, ' ')
    .replaceAll(/\s+/g, ' ')
}
