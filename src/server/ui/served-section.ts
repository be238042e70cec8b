import { html } from 'hono/html'
import type { HtmlMarkup } from './code-block.ts'

/** An origin registry, and what is verified of its providers. */
export interface SetupPageOrigin {
  /** A host name or a pattern, as in the configuration. */
  readonly host: string
  readonly signatures: 'required' | 'whenListed'
}

const RULES: Readonly<Record<SetupPageOrigin['signatures'], string>> = {
  required: 'publisher’s signature and checksums required',
  whenListed: 'signature checked where the registry lists keys, checksums always',
}

/** The registries that this mirror serves. */
export function renderServedRegistriesSection(origins: readonly SetupPageOrigin[]): HtmlMarkup {
  return html`<section aria-labelledby="served">
<h2 id="served">Served registries</h2>
<div class="content">
<p>This mirror serves providers and modules from these hosts. It returns “not found” for all others.</p>
<ul class="origins">${origins.map(
    ({ host, signatures }) => html`<li><code>${host}</code> <span>${RULES[signatures]}</span></li>`,
  )}</ul>
</div>
</section>`
}

/** For a visitor from whom policies hide every registry. */
export function renderNoRegistriesSection({ canSignIn }: { canSignIn: boolean }): HtmlMarkup {
  const advice = canSignIn
    ? 'Sign in with any user name, and your token as the password.'
    : 'Ask the people who run this mirror for access.'
  return html`<section aria-labelledby="served">
<h2 id="served">Served registries</h2>
<div class="content"><p>No registry is available to you. ${advice}</p></div>
</section>`
}
