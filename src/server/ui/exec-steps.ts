import { html } from 'hono/html'
import { TOKEN_ENV_VARIABLE, TOKEN_PLACEHOLDER } from '../../terraform/protocol/client-configuration.ts'
import { type HtmlMarkup, renderCodeBlock } from './code-block.ts'
import type { HtmlContent } from './elements.ts'
import { renderClientCode, renderDetails, renderStep, type SetupInstructionOptions } from './setup-steps.ts'

/** The steps for `terramirror exec`. A sidecar shares the first, which installs the command. */
export function renderExecSteps(setup: SetupInstructionOptions, servesInstaller = false): HtmlContent {
  const manual = `${setup.baseUrl.href}docs/`
  const install = servesInstaller
    ? installFromHere(setup)
    : html`<p>This mirror does not serve the <code>terramirror</code> command. Install it <a href="${manual}install.md">with npm or from a package</a>.</p>`
  const furtherReading = html`The manual covers <a href="${manual}laptop.md">daily use</a> and <a href="${manual}other-tools.md#terragrunt">Terragrunt</a>.`
  return [
    renderStep(['exec', 'sidecar'], 'Install Terramirror', install),
    // A command that was installed from the mirror remembers its URL and CA.
    !servesInstaller && renderStep(['exec'], 'Select this mirror', mirrorVariables(setup)),
    setup.withToken && renderStep(['exec'], 'Sign in', signIn(setup)),
    renderStep(['exec'], 'Run init', [
      renderClientCode('In your project', (client) => `terramirror exec -- ${client} init\n`),
      html`<p class="note">Your CLI configuration and your machine’s CAs stay unchanged. ${furtherReading}</p>`,
    ]),
  ]
}

function installFromHere({ baseUrl, caFingerprint }: SetupInstructionOptions): HtmlMarkup {
  const [script, archive] = ['install.sh', 'install/terramirror.tgz'].map((path) => quote(baseUrl.href + path))
  const install = `curl -fsS ${caFingerprint ? '--cacert ca.pem ' : ''}${script} | sh\n`
  const npm = `npm install --global --allow-remote=root ${caFingerprint ? '--cafile ca.pem ' : ''}${archive}\n`
  const step = [
    '# YOUR_ORG/terramirror is your copy of the Terramirror repository.',
    '- uses: YOUR_ORG/terramirror@COMMIT',
    '  with:',
    `    url: ${baseUrl.href}`,
    ...(caFingerprint ? [`    ca-fingerprint: ${caFingerprint}`] : []),
  ]
  return html`${renderCodeBlock({ caption: 'On Linux or macOS', code: install })}
${renderDetails('On Windows', renderCodeBlock({ caption: 'With npm', code: npm }))}
${renderDetails('In GitHub Actions', renderCodeBlock({ caption: 'Workflow step', code: `${step.join('\n')}\n` }))}
<p class="note">macOS and Windows need Node.js 24. Installing runs code from this mirror, so you may want to <a href="${baseUrl.href}docs/install.md#pin-a-checksum">pin a checksum</a>.</p>`
}

function mirrorVariables({ baseUrl, caFingerprint }: SetupInstructionOptions): HtmlMarkup {
  const trust = caFingerprint ? 'export TERRAMIRROR_CA_FILE="$PWD/ca.pem"\n' : ''
  return renderCodeBlock({ caption: 'In your shell', code: `${trust}export TERRAMIRROR_URL=${quote(baseUrl.href)}\n` })
}

function signIn({ withLogin }: SetupInstructionOptions): HtmlContent {
  const token = renderCodeBlock({
    caption: 'With your token',
    code: `export ${TOKEN_ENV_VARIABLE}='${TOKEN_PLACEHOLDER}'\n`,
  })
  if (!withLogin) return token
  const login = renderCodeBlock({ caption: 'With your company account', code: 'terramirror login\n' })
  return [login, renderDetails('With a token instead of login', token)]
}

function quote(url: string): string {
  return /^[\w:/.-]+$/.test(url) ? url : `'${url.replaceAll("'", '%27')}'`
}
