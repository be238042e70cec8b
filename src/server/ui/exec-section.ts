import { X509Certificate } from 'node:crypto'
import { html } from 'hono/html'
import { TOKEN_PLACEHOLDER } from '../../terraform/protocol/client-configuration.ts'
import { CLIENTS, type ClientSetup } from './client-section.ts'
import { codeBlock, type Markup } from './code-block.ts'

/** How to use the mirror with `terramirror exec`, which needs no configuration file. */
export function execSection({ baseUrl, withToken, authorityPem }: ClientSetup): Markup {
  const fingerprint = authorityPem && new X509Certificate(authorityPem).fingerprint256
  const variables = Object.entries({
    URL: baseUrl.href,
    CA_FINGERPRINT: fingerprint,
    TOKEN: withToken && TOKEN_PLACEHOLDER,
  })
    .flatMap(([name, value]) => (value ? `export TERRAMIRROR_${name}='${value.replaceAll("'", '%27')}'\n` : []))
    .join('')
  return html`<section aria-labelledby="exec">
<h2 id="exec">Run one command</h2>
<div class="content">
<p>If <code>terramirror</code> is installed, <a href="${baseUrl.href}docs/exec.md"><code>exec</code></a> sends providers, modules and git sources through this mirror. You do not need to write a file or install a CA.${fingerprint && ' Compare the fingerprint with one from the people who run this mirror.'}</p>
${CLIENTS.map(({ value, label }) => html`<div data-client="${value}">${codeBlock({ caption: `${label} with exec`, code: `${variables}terramirror exec -- ${value} init\n` })}</div>`)}
</div>
</section>`
}
