import { html } from 'hono/html'
import {
  CLIENTS as CLIENT_FACTS,
  type ClientConfigurationOptions,
  formatClientConfiguration,
  TOKEN_PLACEHOLDER,
} from '../../terraform/protocol/client-configuration.ts'
import { type Choice, choiceButtons } from './choice.ts'
import { codeBlock, type Markup } from './code-block.ts'

type Variant = Pick<ClientConfigurationOptions, 'direct'> & {
  readonly value: string
  readonly label: string
  readonly about: string
}

/** What the instructions for a visitor's machine depend on. */
export interface ClientSetup {
  readonly baseUrl: URL
  readonly withToken: boolean
  /** The mirror's own CA, if it has one. */
  readonly caPem: string | undefined
}

/** The clients that the page has configurations for. */
export const CLIENTS = (['terraform', 'tofu'] as const).map((value) => {
  const { name: label, file } = CLIENT_FACTS[value]
  return { value, label, file }
})

/** The variants of the network mirror configuration. */
export const FORMS: readonly Variant[] = [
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

export const CLIENT_CHOICE: Choice = { name: 'client', legend: 'Your client', options: CLIENTS }
export const FORM_CHOICE: Choice = { name: 'form', legend: 'Setup', options: FORMS }

const TOKEN_ADVICE = html`<p>Replace each <code>${TOKEN_PLACEHOLDER}</code> with your token, and make the file readable only by you.</p>`

/** The network mirror configurations to copy, for every client and variant. */
export function clientSection(setup: ClientSetup, origins: readonly string[]): Markup {
  const blocks = CLIENTS.flatMap((client) =>
    FORMS.map(({ value, direct }) => {
      const block = configurationBlock(setup, client, { door: 'mirror', direct, origins })
      return html`<div data-client="${client.value}" data-form="${value}">${block}</div>`
    }),
  )
  return html`<section aria-labelledby="configure">
<h2 id="configure">Start with providers</h2>
<div class="content">
<p>A network mirror needs no extra software. Put this into the client’s own configuration, not into your <code>.tf</code> files${setup.caPem && html`, and <a href="#trust">trust the mirror’s certificate</a>`}. Source addresses stay as they are.</p>
<div class="choices">${choiceButtons(CLIENT_CHOICE)}${choiceButtons(FORM_CHOICE)}</div>
${FORMS.map(({ value, about }) => html`<p class="about" data-form="${value}">${about}</p>`)}
${blocks}
${setup.withToken && TOKEN_ADVICE}
<p class="note">Keep the trailing slash in each URL. Without it, clients drop the last segment of the path.</p>
</div>
</section>`
}

/** The `host` blocks to copy, for every client. */
export function hostSection(setup: ClientSetup, origins: readonly string[]): Markup {
  return html`<section aria-labelledby="host">
<h2 id="host">Fallback: modules without exec</h2>
<div class="content">
<p>Use <code>host</code> blocks only if you need modules and cannot install <code>terramirror</code>. They replace the network mirror configuration, and cover providers too.</p>
${CLIENTS.map((client) => html`<div data-client="${client.value}">${configurationBlock(setup, client, { door: 'host', direct: false, origins })}</div>`)}
${setup.withToken && TOKEN_ADVICE}
</div>
</section>`
}

/** A token is always a placeholder. */
function configurationBlock(
  { baseUrl, withToken }: ClientSetup,
  { value: client, label, file }: (typeof CLIENTS)[number],
  options: Pick<ClientConfigurationOptions, 'door' | 'direct' | 'origins'>,
): Markup {
  const token = withToken ? TOKEN_PLACEHOLDER : undefined
  const code = formatClientConfiguration({ ...options, client, baseUrl: baseUrl.href, token })
  return codeBlock({ caption: `${label}${options.door === 'host' ? ' host blocks' : ''} · ${file}`, code })
}
