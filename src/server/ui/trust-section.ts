import { X509Certificate } from 'node:crypto'
import { html } from 'hono/html'
import { formatTrustShellSetup } from '../../terraform/protocol/client-configuration.ts'
import { type CodeBlock, type HtmlMarkup, renderCodeBlock } from './code-block.ts'
import { type RadioGroup, renderRadioGroup } from './radio-group.ts'

interface System {
  readonly value: string
  readonly label: string
  readonly blocks: readonly CodeBlock[]
  readonly note: string
}

/** `bundle` is the URL of the file with the public roots and the CA certificate. */
const systemsFor = (bundle: string): readonly System[] => [
  {
    value: 'linux',
    label: 'Linux',
    blocks: [
      {
        caption: 'Debian, Ubuntu, Alpine (whole machine)',
        code: 'sudo cp ca.pem /usr/local/share/ca-certificates/terramirror.crt\nsudo update-ca-certificates\n',
      },
      {
        caption: 'Fedora, RHEL (whole machine)',
        code: 'sudo cp ca.pem /etc/pki/ca-trust/source/anchors/terramirror.pem\nsudo update-ca-trust\n',
      },
      {
        caption: 'One shell only',
        code: `${formatTrustShellSetup('ca.pem').join('\n')}\n`,
      },
    ],
    note: 'On the mirror’s own machine, ca.pem is in trust/ in its data directory.',
  },
  {
    value: 'macos',
    label: 'macOS',
    blocks: [
      {
        caption: 'macOS, in a terminal',
        code: 'sudo security add-trusted-cert -d -r trustRoot -k /Library/Keychains/System.keychain ca.pem\n',
      },
    ],
    note: 'The client reads the keychain; SSL_CERT_FILE is ignored on macOS.',
  },
  {
    value: 'windows',
    label: 'Windows',
    blocks: [{ caption: 'Windows, in an administrator terminal', code: 'certutil -addstore Root ca.pem\n' }],
    note: 'The client reads the system certificate store; SSL_CERT_FILE is ignored on Windows.',
  },
  {
    value: 'containers',
    label: 'Containers',
    blocks: [
      {
        caption: 'Dockerfile (Debian, Ubuntu, Alpine with ca-certificates)',
        code: 'COPY ca.pem /usr/local/share/ca-certificates/terramirror.crt\nRUN update-ca-certificates\n',
      },
      {
        caption: 'An image that cannot be rebuilt: mount one file',
        code: `curl --cacert ca.pem --output ca-bundle.pem ${bundle}\ndocker run -v "$PWD/ca-bundle.pem:/etc/ssl/certs/terramirror.pem:ro" "$IMAGE"\n`,
      },
    ],
    note: 'ca-bundle.pem has the public roots and ca.pem. If the image sets SSL_CERT_DIR, mount the file in that directory.',
  },
]

export const OPERATING_SYSTEM_RADIO_GROUP: RadioGroup = {
  name: 'system',
  legend: 'Your system',
  options: systemsFor(''),
}

/** How to trust the mirror's own certificate authority, on every system. */
export function renderTrustCaSection(baseUrl: URL, caPem: string): HtmlMarkup {
  const address = new URL('ca.pem', baseUrl).href
  const download: CodeBlock = {
    caption: 'Download it, and see its fingerprint',
    code: `curl --insecure --output ca.pem ${address}\nopenssl x509 -in ca.pem -noout -fingerprint -sha256\n`,
  }
  const systems = systemsFor(new URL('ca-bundle.pem', baseUrl).href).map(
    ({ value, blocks, note }) =>
      html`<div data-system="${value}">${blocks.map(renderCodeBlock)}<p class="note">${note}</p></div>`,
  )
  return html`<section aria-labelledby="trust">
<h2 id="trust">Trust its certificate</h2>
<div class="content">
<p>This mirror has its own certificate authority, which can sign only for the mirror’s own names.</p>
<p><a class="download" href="${address}" download="ca.pem">Download <code>ca.pem</code></a></p>
<p>Before you trust it, compare its SHA-256 fingerprint with one from another source, such as the people who run this mirror:</p>
<p class="fingerprint"><code>${renderFingerprint(caPem)}</code></p>
${renderCodeBlock(download)}
<div class="choices">${renderRadioGroup(OPERATING_SYSTEM_RADIO_GROUP)}</div>
${systems}
</div>
</section>`
}

/** Allows a line break after each colon. */
function renderFingerprint(pem: string): HtmlMarkup {
  const pairs = new X509Certificate(pem).fingerprint256.split(':')
  return html`${pairs.map((pair, index) => html`${index === 0 ? '' : html`:<wbr>`}${pair}`)}`
}
