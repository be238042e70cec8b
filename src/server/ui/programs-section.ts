import { html } from 'hono/html'
import { formatInstallerConfiguration } from '../../terraform/protocol/installer-configuration.ts'
import { codeBlock, type Markup } from './code-block.ts'

/** How to get `terraform`, `tofu` and `terragrunt` from the mirror. Empty if the visitor may use none of them. */
export function programsSection(baseUrl: URL, programs: readonly string[]): Markup {
  if (programs.length === 0) return html``
  return html`<section aria-labelledby="programs">
<h2 id="programs">Install programs</h2>
<div class="content">
<p>This mirror also serves ${programs.join(', ')}. With the variables of <a href="#exec"><code>exec</code></a>, this command downloads a program and verifies its signature.</p>
${codeBlock({ caption: 'With Terramirror', code: `terramirror install ${programs[0]}@latest\n` })}
<p>Version managers work too. <a href="${baseUrl.href}docs/other-tools.md#version-managers">The manual</a> explains how they get a token and trust a private CA.</p>
${codeBlock({ caption: 'With a version manager', code: formatInstallerConfiguration(baseUrl.href, programs) })}
</div>
</section>`
}
