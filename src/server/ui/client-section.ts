import { html } from 'hono/html'
import {
  CLIENTS as CLIENT_FACTS,
  type ClientConfigurationOptions,
  formatClientConfiguration,
  TOKEN_PLACEHOLDER,
} from '../../terraform/protocol/client-configuration.ts'
import { type Choice, choiceButtons } from './choice.ts'
import { codeBlock, type Markup } from './code-block.ts'

type Form = Pick<ClientConfigurationOptions, 'door' | 'direct'> & {
  readonly value: string
  readonly label: string
  readonly about: string
}

/** What the instructions for a visitor's machine depend on. */
export interface ClientSetup {
  readonly baseUrl: URL
  readonly withToken: boolean
  /** The mirror's own CA, if it has one. */
  readonly authorityPem: string | undefined
}

/** The clients that the page has configurations for. */
export const CLIENTS = (['terraform', 'tofu'] as const).map((value) => {
  const { name: label, file } = CLIENT_FACTS[value]
  return { value, label, file }
})

/** What may come through the mirror. */
export const FORMS: readonly Form[] = [
  {
    value: 'mirror',
    label: 'Network mirror',
    door: 'mirror',
    direct: false,
    about: 'The official protocol. Every provider comes from this mirror, but modules do not.',
  },
  {
    value: 'direct',
    label: 'Network mirror, others directly',
    door: 'mirror',
    direct: true,
    about:
      'Clients connect directly to registries that this mirror does not serve. This is not a fallback for outages: clients try the next source only after a “not found” response.',
  },
  {
    value: 'host',
    label: 'Host blocks',
    door: 'host',
    direct: false,
    about:
      'Providers and modules come from this mirror. “init” writes lock files for all platforms, and shows the warnings of the registry.',
  },
]

/** The choice of the client, and of what comes through the mirror. */
export const CLIENT_CHOICE: Choice = { name: 'client', legend: 'Your client', options: CLIENTS }
export const FORM_CHOICE: Choice = { name: 'form', legend: 'Setup', options: FORMS }

/** The configurations to copy, for every client and form. A token is always a placeholder. */
export function clientSection(baseUrl: URL, origins: readonly string[], { withToken }: { withToken: boolean }): Markup {
  const token = withToken ? TOKEN_PLACEHOLDER : undefined
  const blocks = CLIENTS.flatMap(({ value: client, label, file }) =>
    FORMS.map(({ value, door, direct }) => {
      const code = formatClientConfiguration({ client, door, direct, baseUrl: baseUrl.href, origins, token })
      const caption = `${label} · ${file}`
      return html`<div data-client="${client}" data-form="${value}">${codeBlock({ caption, code })}</div>`
    }),
  )
  return html`<section aria-labelledby="configure">
<h2 id="configure">Set up your client</h2>
<div class="content">
<p>Put this into the client’s own configuration, not into your <code>.tf</code> files. Source addresses stay as they are.</p>
<div class="choices">${choiceButtons(CLIENT_CHOICE)}${choiceButtons(FORM_CHOICE)}</div>
${FORMS.map(({ value, about }) => html`<p class="about" data-form="${value}">${about}</p>`)}
${blocks}
${withToken ? html`<p>Replace each <code>${token}</code> with your token, and make the file readable only by you.</p>` : ''}
<p class="note">Keep the trailing slash in each URL. Without it, clients drop the last segment of the path.</p>
</div>
</section>`
}
