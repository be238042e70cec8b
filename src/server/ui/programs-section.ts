import { html } from 'hono/html'
import { formatVersionManagerSetup } from '../../terraform/protocol/version-manager-setup.ts'
import { type HtmlMarkup, renderCodeBlock } from './code-block.ts'

/** How to get `terraform`, `tofu` and `terragrunt` from the mirror. Empty if the visitor may use none of them. */
export function renderInstallProgramsSection(baseUrl: URL, programs: readonly string[]): HtmlMarkup {
  if (programs.length === 0) return html``
  return html`<section aria-labelledby="programs">
<h2 id="programs">Install programs</h2>
<div class="content">
<p>This mirror also serves ${programs.join(', ')}. With the variables of <a href="#exec"><code>exec</code></a>, this command downloads a program and verifies its signature.</p>
${renderCodeBlock({ caption: 'With Terramirror', code: `terramirror install ${programs[0]}@latest\n` })}
<p>Version managers work too. <a href="${baseUrl.href}docs/other-tools.md#version-managers">The manual</a> explains how they get a token and trust a private CA.</p>
${renderCodeBlock({ caption: 'With a version manager', code: formatVersionManagerSetup(baseUrl.href, programs) })}
</div>
</section>`
}
