import { html } from 'hono/html'
import { type CiJobAuthMethod, findCommonAudience, formatCiJobYaml } from '../../terraform/protocol/ci-job-yaml.ts'
import {
  CA_PATH_PLACEHOLDER,
  formatCliConfigShellSetup,
  formatClientConfiguration,
  formatTrustShellSetup,
  type TerraformOrTofu,
} from '../../terraform/protocol/client-configuration.ts'
import type { HtmlMarkup } from './code-block.ts'
import { type RadioGroup, renderRadioGroup } from './radio-group.ts'
import { renderClientCode, renderDetails } from './setup-steps.ts'

export interface CiSetupOptions {
  readonly baseUrl: string
  readonly origins: readonly string[]
  readonly withToken: boolean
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

/** How a CI job uses the chosen setup. A sidecar's steps are for CI already. */
export function renderCiSection(options: CiSetupOptions): HtmlMarkup {
  const content = html`<div data-setup="mirror">${options.withToken ? authenticatedJobs(options) : anonymousJob(options)}</div>
<p data-setup="host exec">The manual shows <a href="${options.baseUrl}docs/ci.md">this setup in GitHub Actions, GitLab CI and other systems</a>.</p>`
  return html`<div data-setup="mirror host exec">${renderDetails('CI jobs', content)}</div>`
}

function anonymousJob(options: CiSetupOptions): HtmlMarkup {
  return html`<p>This script is for a job with its own home directory, as in a container. If jobs share a home directory, follow the steps above once on the runner.</p>
${renderClientCode('Job script', (client) => jobScript(client, options))}`
}

/** JWTs are offered only if the mirror has identities. */
function authenticatedJobs(options: CiSetupOptions): HtmlMarkup {
  const { identities, baseUrl, hasPrivateCa } = options
  const takesJwts = identities.length > 0
  // Audiences that differ may name other teams.
  const audience = findCommonAudience(identities, baseUrl) ?? OIDC_AUDIENCE_PLACEHOLDER
  const caAdvice = html` First give it a copy of <a href="${baseUrl}ca-bundle.pem">ca-bundle.pem</a>, and replace <code>${CA_PATH_PLACEHOLDER}</code> with its path.`
  const jwtNote = html`<p class="note" data-credentials="jwt">The job needs no stored secret. Ask the people who run this mirror whether it accepts your jobs, and for which audience.</p>`
  return html`<p>This job contains no secret, so you can commit it.${hasPrivateCa && caAdvice}</p>
<div class="choices">${renderRadioGroup(CI_SYSTEM_RADIO_GROUP)}${takesJwts && renderRadioGroup(CI_CREDENTIALS_RADIO_GROUP)}</div>
${takesJwts && jwtNote}
${jobBlocks(options, { kind: 'token' })}
${takesJwts && jobBlocks(options, { kind: 'jwt', audience })}`
}

function jobBlocks(options: CiSetupOptions, credentials: CiJobAuthMethod): HtmlMarkup[] {
  return SYSTEMS.map(({ value: system, label }) => {
    const job = renderClientCode(label, (client) =>
      formatCiJobYaml({ ...options, client, protocol: 'mirror', direct: false, system, credentials, gitHosts: {} }),
    )
    return html`<div data-job="${system}" data-credentials="${credentials.kind}">${job}</div>`
  })
}

/** Saves the configuration beside the job's own, which `TF_CLI_CONFIG_FILE` would hide. */
function jobScript(client: TerraformOrTofu, { baseUrl, hasPrivateCa }: CiSetupOptions): string {
  const configuration = formatClientConfiguration({ client, protocol: 'mirror', direct: false, baseUrl, origins: [] })
  const lines = [
    ...(hasPrivateCa ? ['# ca.pem is the file from step 1.', ...formatTrustShellSetup('ca.pem')] : []),
    ...formatCliConfigShellSetup(configuration),
    `${client} init`,
  ]
  return `${lines.join('\n')}\n`
}
