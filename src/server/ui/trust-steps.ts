import { html } from 'hono/html'
import { type HtmlMarkup, renderCodeBlock } from './code-block.ts'
import type { HtmlContent } from './elements.ts'
import { type RadioGroup, renderRadioGroup } from './radio-group.ts'
import { renderStep, type SetupInstructionOptions, type SetupName } from './setup-steps.ts'

/** Each covers the whole machine. With trust for one shell, the CLI configuration would break `init` in all others. */
const SYSTEMS = [
  {
    value: 'debian',
    label: 'Debian',
    caption: 'Debian, Ubuntu, Alpine',
    code: 'sudo cp ca.pem /usr/local/share/ca-certificates/terramirror.crt\nsudo update-ca-certificates\n',
  },
  {
    value: 'fedora',
    label: 'Fedora',
    caption: 'Fedora, RHEL',
    code: 'sudo cp ca.pem /etc/pki/ca-trust/source/anchors/terramirror.pem\nsudo update-ca-trust\n',
  },
  {
    value: 'macos',
    label: 'macOS',
    caption: 'In a terminal',
    code: 'sudo security add-trusted-cert -d -r trustRoot -k /Library/Keychains/System.keychain ca.pem\n',
  },
  { value: 'windows', label: 'Windows', caption: 'As an administrator', code: 'certutil -addstore Root ca.pem\n' },
  {
    value: 'image',
    label: 'Dockerfile',
    caption: 'Debian, Ubuntu, Alpine with ca-certificates',
    code: 'COPY ca.pem /usr/local/share/ca-certificates/terramirror.crt\nRUN update-ca-certificates\n',
  },
]

const ALL_SETUPS: readonly SetupName[] = ['mirror', 'host', 'exec', 'sidecar']

export const OPERATING_SYSTEM_RADIO_GROUP: RadioGroup = { name: 'system', legend: 'Your system', options: SYSTEMS }

/** The first steps of every setup. Only the setups that change the CLI configuration install the CA. */
export function renderTrustSteps({ baseUrl, caFingerprint }: SetupInstructionOptions): HtmlContent {
  if (baseUrl.protocol !== 'https:') return undefined
  const manual = `${baseUrl.href}docs/client-configuration.md#trust-the-certificate`
  if (caFingerprint === undefined) {
    const remedy = html`If not, ask the people who run this mirror for the CA certificate, and <a href="${manual}">install it</a>.`
    const advice = html`<p>The certificate for this address was not issued by the mirror’s own CA, so your machine may already trust it. ${remedy}</p>`
    return renderStep(ALL_SETUPS, 'Check the certificate', advice)
  }
  return [
    renderStep(ALL_SETUPS, 'Get the CA', download(`${baseUrl.href}ca.pem`, caFingerprint)),
    renderStep(['mirror', 'host'], 'Trust it on your machine', [
      renderRadioGroup(OPERATING_SYSTEM_RADIO_GROUP),
      SYSTEMS.map((system) => html`<div data-system="${system.value}">${renderCodeBlock(system)}</div>`),
      html`<p class="note">Name constraints limit this CA to the mirror’s own names, except in Java. The manual covers <a href="${manual}">running containers, and Linux without root</a>.</p>`,
    ]),
  ]
}

function download(address: string, fingerprint: string): HtmlMarkup {
  const code = `curl --insecure --output ca.pem ${address}\nopenssl x509 -in ca.pem -noout -fingerprint -sha256\n`
  const breakable = fingerprint.split(/(?<=:)/).map((pair) => html`${pair}<wbr>`)
  const instruction = html`Download <a href="${address}" download="ca.pem"><code>ca.pem</code></a>, and confirm its SHA-256 fingerprint with the people who run this mirror.`
  return html`<p>This mirror has its own certificate authority (CA), so a browser warns about its certificate until it trusts that CA. ${instruction}</p>
${renderCodeBlock({ caption: 'Download it, and print its fingerprint', code })}
<p class="fingerprint"><code>${breakable}</code></p>`
}
