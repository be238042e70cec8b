import { html } from 'hono/html'
import { type CiJobAuthMethod, findCommonAudience, formatCiJobYaml } from '../../terraform/protocol/ci-job-yaml.ts'
import {
  CA_PATH_PLACEHOLDER,
  formatCliConfigShellSetup,
  formatClientConfiguration,
  formatTrustShellSetup,
  type TerraformOrTofu,
} from '../../terraform/protocol/client-configuration.ts'
import { NETWORK_MIRROR_SNIPPET_VARIANTS, SETUP_PAGE_TERRAFORM_CLIS } from './client-section.ts'
import { type HtmlMarkup, renderCodeBlock } from './code-block.ts'
import { type RadioGroup, renderRadioGroup } from './radio-group.ts'

export interface CiSetupOptions {
  readonly baseUrl: string
  readonly origins: readonly string[]
  readonly hasPrivateCa: boolean
  readonly identities: readonly { readonly audience: string }[]
}

/** Stands for an audience that the visitor must ask the operator for. */
export const OIDC_AUDIENCE_PLACEHOLDER = 'YOUR_AUDIENCE'

const SYSTEMS = [
  { value: 'github', label: 'GitHub Actions' },
  { value: 'gitlab', label: 'GitLab CI' },
  { value: 'pod', label: 'Kubernetes' },
] as const

export const CI_SYSTEM_RADIO_GROUP: RadioGroup = { name: 'job', legend: 'Where the job runs', options: SYSTEMS }
export const CI_CREDENTIALS_RADIO_GROUP: RadioGroup = {
  name: 'credentials',
  legend: 'What it sends',
  options: [
    { value: 'token', label: 'A stored token' },
    { value: 'jwt', label: 'Its own JWT' },
  ],
}

/** The set-up of a CI job that needs no credentials. */
export function renderAnonymousCiSection(options: CiSetupOptions): HtmlMarkup {
  return section(html`<p>This script works in any CI system, and contains no secrets. If jobs share a home directory, the file applies to all of them.</p>
${SETUP_PAGE_TERRAFORM_CLIS.map(
  ({ value, label }) =>
    html`<div data-client="${value}">${renderCodeBlock({ caption: `Shell, before ${label} runs`, code: jobScript(value, options) })}</div>`,
)}`)
}

/** Jobs with credentials, for each CI system. JWTs are offered only if the mirror has identities. */
export function renderAuthenticatedCiSection(options: CiSetupOptions): HtmlMarkup {
  const { identities, baseUrl, hasPrivateCa } = options
  const takesJwts = identities.length > 0
  // Audiences that differ may name other teams.
  const audience = findCommonAudience(identities, baseUrl) ?? OIDC_AUDIENCE_PLACEHOLDER
  return section(html`<p>This job uses the client and the setup that you chose above. It contains no secret, so you can commit it.</p>
<div class="choices">${renderRadioGroup(CI_SYSTEM_RADIO_GROUP)}${takesJwts ? renderRadioGroup(CI_CREDENTIALS_RADIO_GROUP) : ''}</div>
${takesJwts ? html`<p class="about" data-credentials="jwt">The job needs no stored secret. Ask the people who run this mirror whether it accepts your jobs, and for which audience.</p>` : ''}
${jobBlocks(options, { kind: 'token' })}
${takesJwts ? jobBlocks(options, { kind: 'jwt', audience }) : ''}
${hasPrivateCa ? html`<p class="note">Give the job a copy of <a href="${baseUrl}ca-bundle.pem">ca-bundle.pem</a>, and replace <code>${CA_PATH_PLACEHOLDER}</code> with its path.</p>` : ''}`)
}

function section(content: HtmlMarkup): HtmlMarkup {
  return html`<section aria-labelledby="jobs">
<h2 id="jobs">In CI</h2>
<div class="content">
${content}
<p>This covers providers. If your team uses modules, several platforms or Terragrunt, run <a href="#exec"><code>terramirror exec</code></a> in the job instead, or use <a href="#host"><code>host</code> blocks</a>.</p>
</div>
</section>`
}

function jobBlocks(options: CiSetupOptions, credentials: CiJobAuthMethod): HtmlMarkup[] {
  return SETUP_PAGE_TERRAFORM_CLIS.flatMap(({ value: client, label: clientName }) =>
    NETWORK_MIRROR_SNIPPET_VARIANTS.flatMap(({ value: form, direct }) =>
      SYSTEMS.map(({ value: system, label }) => {
        const code = formatCiJobYaml({
          ...options,
          client,
          door: 'mirror',
          direct,
          system,
          credentials,
          gitHosts: {},
        })
        return html`<div data-client="${client}" data-form="${form}" data-job="${system}" data-credentials="${credentials.kind}">${renderCodeBlock({ caption: `${label} · ${clientName}`, code })}</div>`
      }),
    ),
  )
}

function jobScript(client: TerraformOrTofu, { baseUrl, hasPrivateCa }: CiSetupOptions): string {
  const configuration = formatClientConfiguration({ client, door: 'mirror', direct: false, baseUrl, origins: [] })
  const trust = ['# ca.pem is the certificate from “Trust its certificate” above.', ...formatTrustShellSetup('ca.pem')]
  return `${[...formatCliConfigShellSetup(configuration), ...(hasPrivateCa ? trust : []), `${client} init`].join('\n')}\n`
}
