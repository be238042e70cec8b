import { X509Certificate } from 'node:crypto'
import { html } from 'hono/html'
import type { MirroredGitHosts } from '../../terraform/protocol/git-rules.ts'
import type { HtmlPageResponse, PageVisitor } from '../http/routes/page-routes.ts'
import {
  CI_CREDENTIALS_RADIO_GROUP,
  CI_SYSTEM_RADIO_GROUP,
  type CiSetupOptions,
  renderCiSection,
} from './ci-section.ts'
import { renderClientConfigurationSteps } from './client-steps.ts'
import type { HtmlMarkup } from './code-block.ts'
import { renderPageHeading, renderSection } from './elements.ts'
import { renderExecSteps } from './exec-steps.ts'
import { renderGitSetupSection } from './git-section.ts'
import { renderPageLayout } from './layout.ts'
import { renderInstallProgramsSection } from './programs-section.ts'
import { renderPublicHeader } from './public-layout.ts'
import { buildRadioGroupCss } from './radio-group.ts'
import { renderNoRegistriesSection, renderServedRegistriesSection, type SetupPageOrigin } from './served-section.ts'
import { renderSetupChoice, SETUP_RADIO_GROUP, TERRAFORM_CLI_RADIO_GROUP } from './setup-steps.ts'
import { SETUP_PAGE_CSS } from './setup-style.ts'
import { renderSidecarSteps } from './sidecar-steps.ts'
import { type CacheSizeTotals, describeWhatSealedMirrorServes, type MirrorServingMode } from './status-line.ts'
import { OPERATING_SYSTEM_RADIO_GROUP, renderTrustSteps } from './trust-steps.ts'

/** What the page says about the mirror. */
export interface SetupPageMirrorInfo extends MirrorServingMode {
  readonly version: string
  readonly origins: readonly SetupPageOrigin[]
  /** Undefined if the visitor may not see it. */
  readonly usage: () => CacheSizeTotals | undefined
  /** The CA certificate that clients must trust, if the mirror created it. */
  readonly caPem: () => string | undefined
  /** The JWTs that the mirror accepts. */
  readonly identities?: CiSetupOptions['identities'] | undefined
  /** The mirror has single sign-on. */
  readonly hasLogin?: boolean
  readonly hasRepositories?: boolean
  readonly servesInstaller?: boolean
  /** The programs that the visitor may use. */
  readonly programs?: readonly string[]
  /** The repositories that the visitor may use. */
  readonly gitHosts?: MirroredGitHosts
  /** Pages of the documentation, below `docs/`. */
  readonly manual: readonly { readonly name: string; readonly title: string }[]
}

/** What depends on the request. */
export interface SetupPageRequest {
  /** Where clients reach this mirror; ends with `/`. */
  readonly baseUrl: URL
  /** The requested path is for clients only, or nothing is there; `baseUrl` is the right one for clients. */
  readonly wrongPath?: { readonly kind: 'base-url' | 'nothing-here'; readonly baseUrl: string }
  /** Set if the mirror has `auth`. */
  readonly auth?: PageVisitor | undefined
}

const OWN_STYLE =
  SETUP_PAGE_CSS +
  buildRadioGroupCss([
    TERRAFORM_CLI_RADIO_GROUP,
    SETUP_RADIO_GROUP,
    OPERATING_SYSTEM_RADIO_GROUP,
    CI_SYSTEM_RADIO_GROUP,
    CI_CREDENTIALS_RADIO_GROUP,
  ])

/** Creates the renderer of the setup page. All input is escaped. */
export function createSetupPageRenderer(mirror: SetupPageMirrorInfo): (request: SetupPageRequest) => HtmlPageResponse {
  return (request) => {
    const { baseUrl, wrongPath, auth } = request
    return renderPageLayout({
      title: `${wrongPath === undefined ? '' : 'Not found · '}Terramirror at ${baseUrl.host}`,
      style: OWN_STYLE,
      header: renderPublicHeader({ ...mirror, root: baseUrl.href, auth }, 'Set up'),
      main: html`${wrongPath === undefined ? '' : wrongPathNotice(wrongPath)}
${baseUrl.protocol === 'https:' ? '' : plainHttpNotice()}
${introduction(mirror)}
${sections(mirror, request)}`,
      footer: footer(mirror, request),
    })
  }
}

function sections(mirror: SetupPageMirrorInfo, { baseUrl, auth }: SetupPageRequest): HtmlMarkup {
  const { identities = [], gitHosts = {}, programs = [], hasLogin = false } = mirror
  const caPem = mirror.caPem()
  const caFingerprint = caPem && new X509Certificate(caPem).fingerprint256
  const withToken = auth?.caller !== undefined
  const setup = { baseUrl, caFingerprint, withToken, withLogin: withToken && hasLogin }
  const trust = renderTrustSteps(setup)
  const origins = mirror.origins.map(({ host }) => host)
  if (origins.length === 0)
    return html`${renderNoRegistriesSection({ canSignIn: auth !== undefined && !withToken })}<ol class="steps">${trust}</ol>`
  return html`${renderSetupChoice(baseUrl, { hasLogin })}
<ol class="steps">
${trust}
${renderClientConfigurationSteps({ ...setup, origins, isSealed: mirror.mode === 'sealed' })}
${renderExecSteps(setup, mirror.servesInstaller)}
${renderSidecarSteps({ ...setup, origins: mirror.origins, gitHosts })}
</ol>
${renderSection('More', undefined, [
  renderCiSection({ baseUrl: baseUrl.href, origins, identities, withToken, hasPrivateCa: caPem !== undefined }),
  renderGitSetupSection(setup, gitHosts),
  renderInstallProgramsSection(baseUrl, programs),
  renderServedRegistriesSection(mirror.origins),
])}`
}

function introduction(servingMode: MirrorServingMode): HtmlMarkup {
  const lead =
    servingMode.mode === 'sealed'
      ? `It is sealed: it serves ${describeWhatSealedMirrorServes(servingMode)}, and never contacts a registry.`
      : 'It fetches each archive once, and serves it even while a registry is slow or down. Providers are verified, and modules are trusted on first use.'
  return renderPageHeading('A caching mirror for Terraform and OpenTofu', lead)
}

function wrongPathNotice({ kind, baseUrl }: NonNullable<SetupPageRequest['wrongPath']>): HtmlMarkup {
  const what = kind === 'base-url' ? 'This path is for clients, not for browsers.' : 'Nothing is served at this path.'
  // The base URLs of the registry protocols name an origin; `REGISTRY` is the placeholder.
  const whose = baseUrl.includes('/REGISTRY/') ? ', where REGISTRY is the host of the source addresses' : ''
  return html`<div class="notice" role="alert"><p><strong>${what}</strong> The base URL for Terraform and OpenTofu is <code>${baseUrl}</code>, including the trailing slash${whose}.</p></div>`
}

function plainHttpNotice(): HtmlMarkup {
  const problem = html`The <code>network_mirror</code> and sidecar setups need https, and so does a token that crosses the network.`
  const remedy = html`For those, put a reverse proxy that terminates TLS in front of the mirror, and set <code>publicUrl</code> to the address of the proxy.`
  return html`<div class="notice"><p><strong>This address is plain http.</strong> ${problem} ${remedy}</p></div>`
}

function footer({ version, manual }: SetupPageMirrorInfo, { baseUrl, auth }: SetupPageRequest): HtmlMarkup {
  const link = (path: string, label: string): HtmlMarkup =>
    html`<li><a href="${new URL(path, baseUrl).href}">${label}</a></li>`
  return html`<nav aria-label="Documentation and state">
${manual.length === 0 ? '' : html`<div><h2>Documentation</h2><ul>${manual.map(({ name, title }) => link(`docs/${name}`, title))}</ul></div>`}
<div><h2>State</h2><ul>${link('healthz', 'Health')}${link('readyz', 'Readiness')}${auth === undefined ? link('metrics', 'Metrics') : ''}</ul></div>
</nav>
<p>Terramirror ${version}. Free software under the Apache License 2.0.</p>`
}
