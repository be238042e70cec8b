import { html } from 'hono/html'
import {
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
export const SETUP_PAGE_TERRAFORM_CLIS = (['terraform', 'tofu'] as const).map((value) => {
  const { name: label, file } = TERRAFORM_CLIS[value]
  return { value, label, file }
})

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
<p>A network mirror needs no extra software. Put this into the client’s own configuration, not into your <code>.tf</code> files${setup.caPem && html`, and <a href="#trust">trust the mirror’s certificate</a>`}. Source addresses stay as they are.</p>
<div class="choices">${renderRadioGroup(TERRAFORM_CLI_RADIO_GROUP)}${renderRadioGroup(SETUP_VARIANT_RADIO_GROUP)}</div>
${NETWORK_MIRROR_SNIPPET_VARIANTS.map(({ value, about }) => html`<p class="about" data-form="${value}">${about}</p>`)}
${blocks}
${setup.withToken && TOKEN_ADVICE}
<p class="note">Keep the trailing slash in each URL. Without it, clients drop the last segment of the path.</p>
</div>
</section>`
}

/** The `host` blocks to copy, for every client. */
export function renderHostBlocksSection(setup: SetupInstructionOptions, origins: readonly string[]): HtmlMarkup {
  return html`<section aria-labelledby="host">
<h2 id="host">Fallback: modules without exec</h2>
<div class="content">
<p>Use <code>host</code> blocks only if you need modules and cannot install <code>terramirror</code>. They replace the network mirror configuration, and cover providers too.</p>
${SETUP_PAGE_TERRAFORM_CLIS.map((client) => html`<div data-client="${client.value}">${configurationBlock(setup, client, { door: 'host', direct: false, origins })}</div>`)}
${setup.withToken && TOKEN_ADVICE}
</div>
</section>`
}

/** A token is always a placeholder. */
function configurationBlock(
  { baseUrl, withToken }: SetupInstructionOptions,
  { value: client, label, file }: (typeof SETUP_PAGE_TERRAFORM_CLIS)[number],
  options: Pick<ClientConfigurationOptions, 'door' | 'direct' | 'origins'>,
): HtmlMarkup {
  const token = withToken ? TOKEN_PLACEHOLDER : undefined
  const code = formatClientConfiguration({ ...options, client, baseUrl: baseUrl.href, token })
  return renderCodeBlock({ caption: `${label}${options.door === 'host' ? ' host blocks' : ''} · ${file}`, code })
}
