import { html } from 'hono/html'
import {
  CLI_CONFIG_FILE,
  type ClientConfigurationOptions,
  formatClientConfiguration,
  TERRAFORM_CLIS,
  TOKEN_PLACEHOLDER,
} from '../../terraform/protocol/client-configuration.ts'
import { type HtmlMarkup, renderCodeBlock } from './code-block.ts'
import { type RadioGroup, renderRadioGroup } from './radio-group.ts'

type Variant = Pick<ClientConfigurationOptions, 'direct'> & {
  readonly value: string
  readonly label: string
  readonly about: string
}

/** What the instructions for a visitor's machine depend on. */
export interface SetupInstructionOptions {
  readonly baseUrl: URL
  readonly withToken: boolean
  /** The mirror's own CA, if it has one. */
  readonly caPem: string | undefined
}

/** The clients that the page has configurations for. */
export const SETUP_PAGE_TERRAFORM_CLIS = (['terraform', 'tofu'] as const).map((value) => ({
  value,
  label: TERRAFORM_CLIS[value].name,
}))

/** The variants of the network mirror configuration. */
export const NETWORK_MIRROR_SNIPPET_VARIANTS: readonly Variant[] = [
  {
    value: 'mirror',
    label: 'Network mirror',
    direct: false,
    about: 'Every provider comes from this mirror, but modules do not.',
  },
  {
    value: 'direct',
    label: 'Network mirror, others directly',
    direct: true,
    about:
      'Clients connect directly to registries that this mirror does not serve. This is not a fallback for outages: clients try the next source only after a “not found” response.',
  },
]

export const TERRAFORM_CLI_RADIO_GROUP: RadioGroup = {
  name: 'client',
  legend: 'Your client',
  options: SETUP_PAGE_TERRAFORM_CLIS,
}
export const SETUP_VARIANT_RADIO_GROUP: RadioGroup = {
  name: 'form',
  legend: 'Setup',
  options: NETWORK_MIRROR_SNIPPET_VARIANTS,
}

const TOKEN_ADVICE = html`<p>Replace each <code>${TOKEN_PLACEHOLDER}</code> with your token, and make the file readable only by you.</p>`

/** The network mirror configurations to copy, for every client and variant. */
export function renderNetworkMirrorSection(setup: SetupInstructionOptions, origins: readonly string[]): HtmlMarkup {
  const blocks = SETUP_PAGE_TERRAFORM_CLIS.flatMap((client) =>
    NETWORK_MIRROR_SNIPPET_VARIANTS.map(({ value, direct }) => {
      const block = configurationBlock(setup, client, { door: 'mirror', direct, origins })
      return html`<div data-client="${client.value}" data-form="${value}">${block}</div>`
    }),
  )
  return html`<section aria-labelledby="configure">
<h2 id="configure">Start with providers</h2>
<div class="content">
<p>A network mirror needs no extra software. Save this file in your home directory${setup.caPem && html`, and <a href="#trust">trust the mirror’s certificate</a>`}. Source addresses stay as they are.</p>
<div class="choices">${renderRadioGroup(TERRAFORM_CLI_RADIO_GROUP)}${renderRadioGroup(SETUP_VARIANT_RADIO_GROUP)}</div>
${NETWORK_MIRROR_SNIPPET_VARIANTS.map(({ value, about }) => html`<p class="about" data-form="${value}">${about}</p>`)}
${blocks}
${setup.withToken && TOKEN_ADVICE}
<p>If your team uses modules, several platforms or Terragrunt, use <a href="#exec"><code>terramirror exec</code></a> or <a href="#host"><code>host</code> blocks</a> instead. With a network mirror, <code>init -upgrade</code> shrinks a lock file to one platform, except with OpenTofu 1.12’s <code>trust_all_hashes</code> at an online mirror. A bare <code>providers lock</code> bypasses the mirror.</p>
<p class="note">If you already have a <code>provider_installation</code> block or set <code>TF_CLI_CONFIG_FILE</code>, edit that block or file instead. If you have <code>$XDG_CONFIG_HOME/opentofu</code> and no <code>~/.terraform.d</code>, save the file in the first directory, because creating the second would hide it. To stop using the mirror, delete the file.</p>
<p class="note">Keep the trailing slash in each URL. Without it, clients drop the last segment of the path.</p>
</div>
</section>`
}

/** The `host` blocks to copy, for every client. */
export function renderHostBlocksSection(setup: SetupInstructionOptions, origins: readonly string[]): HtmlMarkup {
  return html`<section aria-labelledby="host">
<h2 id="host">Modules without exec</h2>
<div class="content">
<p><code>host</code> blocks cover providers and registry modules, keep lock files complete, and need no extra software. Save them <a href="#configure">in the same place</a>, instead of the network mirror configuration.</p>
${SETUP_PAGE_TERRAFORM_CLIS.map((client) => html`<div data-client="${client.value}">${configurationBlock(setup, client, { door: 'host', direct: false, origins })}</div>`)}
${setup.withToken && TOKEN_ADVICE}
<p class="note">A block for a private registry cuts off that host’s <code>cloud</code> backend and <code>login</code>. If you need them, leave out that host’s blocks, or use <code>exec</code>.</p>
</div>
</section>`
}

/** A token is always a placeholder. */
function configurationBlock(
  { baseUrl, withToken }: SetupInstructionOptions,
  { value: client, label }: (typeof SETUP_PAGE_TERRAFORM_CLIS)[number],
  options: Pick<ClientConfigurationOptions, 'door' | 'direct' | 'origins'>,
): HtmlMarkup {
  const token = withToken ? TOKEN_PLACEHOLDER : undefined
  const code = formatClientConfiguration({ ...options, client, baseUrl: baseUrl.href, token })
  return renderCodeBlock({
    caption: `${label}${options.door === 'host' ? ' host blocks' : ''} · ${CLI_CONFIG_FILE}`,
    code,
  })
}
