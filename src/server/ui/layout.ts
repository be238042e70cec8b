import { hash } from 'node:crypto'
import { html, raw } from 'hono/html'
import type { HtmlPageResponse } from '../http/routes/page-routes.ts'
import type { HtmlMarkup } from './code-block.ts'
import { CONTENT_PAGE_CSS } from './content-style.ts'
import { linkToFirstPager } from './elements.ts'
import { COPY_BUTTON_SCRIPT } from './script.ts'
import { BASE_CSS } from './style.ts'

const SHIELD = 'M16 2l12 4v9c0 8-5 12-12 15C9 27 4 23 4 15V6z'
const TICK = 'M10 16l4 5 8-10'
const ICON = `data:image/svg+xml,${encodeURIComponent(
  `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 32 32"><path fill="#0b6b4f" d="${SHIELD}"/><path fill="none" stroke="#fff" stroke-width="3" d="${TICK}"/></svg>`,
)}`

/** `style` and `script` are appended to the shared ones without escaping, so they must be constants. */
export interface PageLayoutOptions {
  readonly title: string
  readonly header: HtmlMarkup
  readonly main: HtmlMarkup
  readonly footer?: HtmlMarkup
  /** Default: `CONTENT_PAGE_CSS`. */
  readonly style?: string
  readonly script?: string
  /** What the page may request from its own origin. Default: nothing. */
  readonly allows?: readonly ('forms' | 'images' | 'fetch')[]
}

/** Renders a whole page. Style and script are inline, so that visitors who are not signed in get them too. */
export function renderPageLayout({ title, header, footer, allows = [], ...own }: PageLayoutOptions): HtmlPageResponse {
  const style = BASE_CSS + (own.style ?? CONTENT_PAGE_CSS)
  const script = `${COPY_BUTTON_SCRIPT};${own.script ?? ''}`
  const { main, skipLink } = linkToFirstPager(own.main)
  const page = html`<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>${title}</title>
<link rel="icon" href="${raw(ICON)}">
<style>${raw(style)}</style>
</head>
<body>
<a class="skip" href="#main">Skip to content</a>${skipLink}
<header class="bar">${header}</header>
<main id="main">
${main}
</main>
<footer>${footer}</footer>
<p id="copied" class="unseen" role="status"></p>
<script>${raw(script)}</script>
</body>
</html>
`
  const policy = [
    `default-src 'none'`,
    `style-src 'sha256-${hash('sha256', style, 'base64')}'`,
    `script-src 'sha256-${hash('sha256', script, 'base64')}'`,
    `img-src data:${allows.includes('images') ? ` 'self'` : ''}`,
    ...(allows.includes('fetch') ? [`connect-src 'self'`] : []),
    `base-uri 'none'`,
    `form-action '${allows.includes('forms') ? 'self' : 'none'}'`,
    `frame-ancestors 'none'`,
  ]
  return { html: String(page), contentSecurityPolicy: policy.join('; ') }
}

/** The logo and name, as a link to the first page. */
export function renderBrandLink(href: string, suffix?: string): HtmlMarkup {
  return html`<a class="brand" href="${href}"><svg viewBox="0 0 32 32" aria-hidden="true"><path d="${SHIELD}"/><path d="${TICK}"/></svg>Terramirror${suffix && html` <span>${suffix}</span>`}</a>`
}

/** The main navigation: URLs by their labels. */
export function renderMainNavigation(links: Readonly<Record<string, string>>, current: string | undefined): HtmlMarkup {
  return html`<nav aria-label="Main">${Object.entries(links).map(
    ([label, href]) => html`<a href="${href}"${label === current && html` aria-current="page"`}>${label}</a>`,
  )}</nav>`
}
