import { html } from 'hono/html'
import { CA_PATH_PLACEHOLDER, TOKEN_PLACEHOLDER } from '../../terraform/protocol/client-configuration.ts'
import { formatGitClientConfiguration } from '../../terraform/protocol/git-client-configuration.ts'
import type { MirroredGitHosts } from '../../terraform/protocol/git-rules.ts'
import { type HtmlMarkup, renderCodeBlock } from './code-block.ts'
import { renderDetails, type SetupInstructionOptions } from './setup-steps.ts'

/** How to make git fetch module sources from the mirror. Empty if the visitor may use no repository. */
export function renderGitSetupSection(
  { baseUrl, withToken, caFingerprint }: SetupInstructionOptions,
  hosts: MirroredGitHosts,
): HtmlMarkup {
  if (Object.keys(hosts).length === 0) return html``
  const hasPrivateCa = caFingerprint !== undefined
  const token = withToken ? TOKEN_PLACEHOLDER : undefined
  const code = formatGitClientConfiguration({
    target: 'gitconfig',
    client: 'terraform',
    baseUrl: baseUrl.href,
    hosts,
    hasPrivateCa,
    token,
  })
  const rulesLink = html`<a href="${baseUrl.href}docs/client-configuration.md#git-modules">these rules</a>`
  const caNote = html`<p class="note">Replace <code>${CA_PATH_PLACEHOLDER}</code> with the path of your copy of <a href="${baseUrl.href}ca-bundle.pem">ca-bundle.pem</a>.</p>`
  const content = html`<p>Modules with a <code>git::</code> source are fetched by git. With ${rulesLink}, they come from this mirror too.</p>
${renderCodeBlock({ caption: 'Add to ~/.gitconfig', code })}
${hasPrivateCa && caNote}`
  return html`<div data-setup="mirror host">${renderDetails('Git modules', content)}</div>`
}
