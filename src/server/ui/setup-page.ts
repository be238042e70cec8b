import { html } from 'hono/html'
import type { MirroredGitHosts } from '../../terraform/protocol/git-rules.ts'
import type { HtmlPageResponse, PageVisitor } from '../http/routes/page-routes.ts'
import {
  CI_CREDENTIALS_RADIO_GROUP,
  CI_SYSTEM_RADIO_GROUP,
  type CiSetupOptions,
  renderAnonymousCiSection,
  renderAuthenticatedCiSection,
} from './ci-section.ts'
import {
  renderHostBlocksSection,
  renderNetworkMirrorSection,
  SETUP_VARIANT_RADIO_GROUP,
  TERRAFORM_CLI_RADIO_GROUP,
} from './client-section.ts'
import type { HtmlMarkup } from './code-block.ts'
import { renderExecSetupSection } from './exec-section.ts'
import { renderRequestFlowDiagram } from './flow-diagram.ts'
import { renderGitSetupSection } from './git-section.ts'
import { renderPageLayout } from './layout.ts'
import { renderInstallProgramsSection } from './programs-section.ts'
import { renderPublicHeader } from './public-layout.ts'
import { buildRadioGroupCss } from './radio-group.ts'
import { renderNoRegistriesSection, renderServedRegistriesSection, type SetupPageOrigin } from './served-section.ts'
import { SETUP_PAGE_CSS } from './setup-style.ts'
import { type CacheSizeTotals, describeWhatSealedMirrorServes, type MirrorServingMode } from './status-line.ts'
import { OPERATING_SYSTEM_RADIO_GROUP, renderTrustCaSection } from './trust-section.ts'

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
    SETUP_VARIANT_RADIO_GROUP,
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
${introduction(mirror, baseUrl)}
${sections(mirror, request)}`,
      footer: footer(mirror, request),
    })
  }
}

function sections(mirror: SetupPageMirrorInfo, { baseUrl, auth }: SetupPageRequest): HtmlMarkup {
  const { identities = [] } = mirror
  const caPem = mirror.caPem()
  const trust = caPem === undefined ? externalCaSection(baseUrl) : renderTrustCaSection(baseUrl, caPem)
  const withToken = auth?.caller !== undefined
  const origins = mirror.origins.map(({ host }) => host)
  if (origins.length === 0)
    return html`${renderNoRegistriesSection({ canSignIn: auth !== undefined && !withToken })}${trust}`
  const jobs = { baseUrl: baseUrl.href, origins, identities, hasPrivateCa: caPem !== undefined }
  const setup = { baseUrl, withToken, caPem }
  return html`${renderNetworkMirrorSection(setup, origins)}
${renderExecSetupSection({ ...setup, withLogin: auth?.user !== undefined }, mirror.servesInstaller)}
${renderInstallProgramsSection(baseUrl, mirror.programs ?? [])}
${trust}
${withToken ? renderAuthenticatedCiSection(jobs) : renderAnonymousCiSection(jobs)}
${renderHostBlocksSection(setup, origins)}
${renderGitSetupSection(setup, mirror.gitHosts ?? {})}
${renderServedRegistriesSection(mirror.origins)}`
}

function introduction(servingMode: MirrorServingMode, baseUrl: URL): HtmlMarkup {
  const location = html`It runs at <code>${baseUrl.host}</code>, between your client and the registries that you install from.`
  return html`<div class="intro">
<h1>A caching mirror for Terraform and OpenTofu</h1>
${
  servingMode.mode === 'sealed'
    ? html`<p class="lead">${location} It is sealed: it serves ${describeWhatSealedMirrorServes(servingMode)}, and never contacts a registry.</p>`
    : html`<p class="lead">${location} It fetches each archive once, and serves it even while a registry is slow or down. Providers are verified, and modules are trusted on first use.</p>
${renderRequestFlowDiagram()}`
}
</div>`
}

function wrongPathNotice({ kind, baseUrl }: NonNullable<SetupPageRequest['wrongPath']>): HtmlMarkup {
  const what = kind === 'base-url' ? 'This path is for clients, not for browsers.' : 'Nothing is served at this path.'
  // The base URLs of the registry protocols name an origin; `REGISTRY` is the placeholder.
  const whose = baseUrl.includes('/REGISTRY/') ? ', where REGISTRY is the host of the source addresses' : ''
  return html`<div class="notice" role="alert"><p><strong>${what}</strong> The base URL for Terraform and OpenTofu is <code>${baseUrl}</code>, including the trailing slash${whose}. The configurations below use it.</p></div>`
}

function plainHttpNotice(): HtmlMarkup {
  return html`<div class="notice"><p><strong>This address is plain http.</strong> Terraform and OpenTofu reject a network mirror without TLS. Put a reverse proxy that terminates TLS in front of the mirror, and set <code>publicUrl</code> to the address of the proxy.</p></div>`
}

function externalCaSection(baseUrl: URL): HtmlMarkup {
  if (baseUrl.protocol !== 'https:') return html``
  return html`<section aria-labelledby="trust">
<h2 id="trust">Trust its certificate</h2>
<div class="content">
<p>The certificate for this address was not issued by the mirror’s own CA. If your machines do not trust it, ask the people who run this mirror for the CA certificate.</p>
</div>
</section>`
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
