import { X509Certificate } from 'node:crypto'
import { html } from 'hono/html'
import { TOKEN_PLACEHOLDER } from '../../terraform/protocol/client-configuration.ts'
import { SETUP_PAGE_TERRAFORM_CLIS, type SetupInstructionOptions } from './client-section.ts'
import { type HtmlMarkup, renderCodeBlock } from './code-block.ts'

interface ExecSetup extends SetupInstructionOptions {
  /** The visitor can use `terramirror login` instead of a token. */
  readonly withLogin?: boolean
}

/** How to use the mirror with `terramirror exec`, which needs no configuration file. */
export function renderExecSetupSection(setup: ExecSetup, servesInstaller = false): HtmlMarkup {
  return html`<section aria-labelledby="exec">
<h2 id="exec">Get everything with exec</h2>
<div class="content">
${servesInstaller ? installFromHere(setup) : useInstalledCommand(setup)}
</div>
</section>`
}

function installFromHere({ baseUrl, withToken, withLogin, caPem }: ExecSetup): HtmlMarkup {
  const [script, archive] = ['install.sh', 'install/terramirror.tgz'].map((path) => quote(baseUrl.href + path))
  const install = `curl -fsS ${caPem ? '--cacert ca.pem ' : ''}${script} | sh\n`
  const token = withToken ? `export TERRAMIRROR_TOKEN='${TOKEN_PLACEHOLDER}'\n` : ''
  const npm = `npm install --global --allow-remote=root ${caPem ? '--cafile ca.pem ' : ''}${archive}\n`
  const step = [
    '# YOUR_ORG/terramirror is your copy of the Terramirror repository.',
    '- uses: YOUR_ORG/terramirror@COMMIT',
    '  with:',
    `    url: ${baseUrl.href}`,
    ...(caPem ? [`    ca-fingerprint: ${fingerprintOf(caPem)}`] : []),
  ]
  return html`<p>Install <code>terramirror</code> from this mirror, on a laptop or in a CI job. Its <a href="${baseUrl.href}docs/laptop.md"><code>exec</code></a> command sends providers, modules and git sources here, and handles sign-in. It needs no configuration file.${caPem && html` First, <a href="#trust">download and check <code>ca.pem</code></a>. You do not need to install that CA.`}</p>
${clientBlocks('on Linux or macOS', install + (withLogin ? 'terramirror login\n' : token))}
${renderCodeBlock({ caption: 'Install on Windows', code: npm })}
${renderCodeBlock({ caption: 'Install in GitHub Actions', code: `${step.join('\n')}\n` })}
<p class="note">macOS and Windows need Node.js 24. These lines run code from this mirror; <a href="${baseUrl.href}docs/install.md">Install</a> shows how to pin a checksum.</p>`
}

function useInstalledCommand({ baseUrl, withToken, withLogin, caPem }: ExecSetup): HtmlMarkup {
  const variables = Object.entries({
    URL: baseUrl.href,
    CA_FINGERPRINT: caPem && fingerprintOf(caPem),
    TOKEN: withToken && !withLogin && TOKEN_PLACEHOLDER,
  })
    .flatMap(([name, value]) => (value ? `export TERRAMIRROR_${name}='${value.replaceAll("'", '%27')}'\n` : []))
    .join('')
  return html`<p>If <code>terramirror</code> is installed, <a href="${baseUrl.href}docs/laptop.md"><code>exec</code></a> sends providers, modules and git sources through this mirror, and handles sign-in. You do not need to write a file or install a CA.${caPem && ' Compare the fingerprint with one from the people who run this mirror.'}</p>
${clientBlocks('with exec', variables + (withLogin ? 'terramirror login\n' : ''))}`
}

function clientBlocks(caption: string, preparation: string): HtmlMarkup[] {
  return SETUP_PAGE_TERRAFORM_CLIS.map(
    ({ value, label }) =>
      html`<div data-client="${value}">${renderCodeBlock({ caption: `${label} ${caption}`, code: `${preparation}terramirror exec -- ${value} init\n` })}</div>`,
  )
}

function fingerprintOf(pem: string): string {
  return new X509Certificate(pem).fingerprint256
}

function quote(url: string): string {
  return /^[\w:/.-]+$/.test(url) ? url : `'${url.replaceAll("'", '%27')}'`
}
