import { html } from 'hono/html'
import { formatVersionManagerSetup } from '../../terraform/protocol/version-manager-setup.ts'
import { type HtmlMarkup, renderCodeBlock } from './code-block.ts'
import { renderDetails } from './setup-steps.ts'

/** How to get `terraform`, `tofu` and `terragrunt` from the mirror. Empty if the visitor may use none of them. */
export function renderInstallProgramsSection(baseUrl: URL, programs: readonly string[]): HtmlMarkup {
  if (programs.length === 0) return html``
  const content = html`<p>This mirror also serves ${programs.join(', ')}. After the steps for <code>exec</code>, this command downloads a program and verifies its signature.</p>
${renderCodeBlock({ caption: 'With Terramirror', code: `terramirror install ${programs[0]}@latest\n` })}
<p>Version managers work too. <a href="${baseUrl.href}docs/other-tools.md#version-managers">The manual</a> explains how they get a token and trust a private CA.</p>
${renderCodeBlock({ caption: 'With a version manager', code: formatVersionManagerSetup(baseUrl.href, programs) })}`
  return renderDetails('Install programs', content)
}
