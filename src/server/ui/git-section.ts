import { html } from 'hono/html'
import { CA_PATH_PLACEHOLDER, TOKEN_PLACEHOLDER } from '../../terraform/protocol/client-configuration.ts'
import { formatGitClientConfiguration } from '../../terraform/protocol/git-client-configuration.ts'
import type { MirroredGitHosts } from '../../terraform/protocol/git-rules.ts'
import type { SetupInstructionOptions } from './client-section.ts'
import { type HtmlMarkup, renderCodeBlock } from './code-block.ts'

/** How to make git fetch module sources from the mirror. Empty if the visitor may use no repository. */
export function renderGitSetupSection(
  { baseUrl, withToken, caPem }: SetupInstructionOptions,
  hosts: MirroredGitHosts,
): HtmlMarkup {
  if (Object.keys(hosts).length === 0) return html``
  const hasPrivateCa = caPem !== undefined
  const token = withToken ? TOKEN_PLACEHOLDER : undefined
  const code = formatGitClientConfiguration({
    target: 'gitconfig',
    client: 'terraform',
    baseUrl: baseUrl.href,
    hosts,
    hasPrivateCa,
    token,
  })
  return html`<section aria-labelledby="git">
<h2 id="git">Git without exec</h2>
<div class="content">
<p>Modules with a <code>git::</code> source are fetched by git. If you cannot use <code>exec</code>, add this to git’s configuration, and they come from this mirror too.</p>
${renderCodeBlock({ caption: '~/.gitconfig', code })}
${hasPrivateCa && html`<p class="note">Replace <code>${CA_PATH_PLACEHOLDER}</code> with the path of your copy of <a href="${baseUrl.href}ca-bundle.pem">ca-bundle.pem</a>.</p>`}
</div>
</section>`
}
