import { html } from 'hono/html'
import type { GitHosts } from '../../terraform/protocol/git-rules.ts'
import type { HtmlPage, Visitor } from '../http/routes/page-routes.ts'
import { choiceStyle } from './choice.ts'
import { CLIENT_CHOICE, clientSection, FORM_CHOICE, hostSection } from './client-section.ts'
import type { Markup } from './code-block.ts'
import { execSection } from './exec-section.ts'
import { flowPicture } from './flow-picture.ts'
import { renderFrame } from './frame.ts'
import { gitSection } from './git-section.ts'
import { authenticatedJobSection, CREDENTIALS_CHOICE, JOB_CHOICE, type JobSubject, jobSection } from './job-section.ts'
import { programsSection } from './programs-section.ts'
import { publicHeader } from './public-frame.ts'
import { nothingServedSection, type ServedOrigin, servedSection } from './served-section.ts'
import { SETUP_STYLE } from './setup-style.ts'
import { type CacheUsage, type Supply, sealedScope } from './state-line.ts'
import { SYSTEM_CHOICE, trustSection } from './trust-section.ts'

/** What the page says about the mirror. */
export interface PageSubject extends Supply {
  readonly version: string
  readonly origins: readonly ServedOrigin[]
  /** Undefined if the visitor may not see it. */
  readonly usage: () => CacheUsage | undefined
  /** The CA certificate that clients must trust, if the mirror created it. */
  readonly caPem: () => string | undefined
  /** The JWTs that the mirror accepts. */
  readonly identities?: JobSubject['identities'] | undefined
  readonly hasRepositories?: boolean
  readonly servesInstaller?: boolean
  /** The programs that the visitor may use. */
  readonly programs?: readonly string[]
  /** The repositories that the visitor may use. */
  readonly gitHosts?: GitHosts
  /** Pages of the documentation, below `docs/`. */
  readonly manual: readonly { readonly name: string; readonly title: string }[]
}

/** What depends on the request. */
export interface PageVisit {
  /** Where clients reach this mirror; ends with `/`. */
  readonly baseUrl: URL
  /** The requested path is for clients only, or nothing is there; `baseUrl` is the right one for clients. */
  readonly wrongPath?: { readonly kind: 'base-url' | 'nothing-here'; readonly baseUrl: string }
  /** Set if the mirror has `auth`. */
  readonly auth?: Visitor | undefined
}

const OWN_STYLE = SETUP_STYLE + choiceStyle([CLIENT_CHOICE, FORM_CHOICE, SYSTEM_CHOICE, JOB_CHOICE, CREDENTIALS_CHOICE])

/** Creates the renderer of the setup page. All input is escaped. */
export function createPage(mirror: PageSubject): (request: PageVisit) => HtmlPage {
  return (visit) => {
    const { baseUrl, wrongPath, auth } = visit
    return renderFrame({
      title: `${wrongPath === undefined ? '' : 'Not found · '}Terramirror at ${baseUrl.host}`,
      style: OWN_STYLE,
      header: publicHeader({ ...mirror, root: baseUrl.href, auth }, 'Set up'),
      main: html`${wrongPath === undefined ? '' : wrongPathNotice(wrongPath)}
${baseUrl.protocol === 'https:' ? '' : plainHttpNotice()}
${introduction(mirror, baseUrl)}
${sections(mirror, visit)}`,
      footer: footer(mirror, visit),
    })
  }
}

function sections(mirror: PageSubject, { baseUrl, auth }: PageVisit): Markup {
  const { identities = [] } = mirror
  const caPem = mirror.caPem()
  const trust = caPem === undefined ? externalCaSection(baseUrl) : trustSection(baseUrl, caPem)
  const withToken = auth?.caller !== undefined
  const origins = mirror.origins.map(({ host }) => host)
  if (origins.length === 0)
    return html`${nothingServedSection({ canSignIn: auth !== undefined && !withToken })}${trust}`
  const jobs = { baseUrl: baseUrl.href, origins, identities, hasPrivateCa: caPem !== undefined }
  const setup = { baseUrl, withToken, caPem }
  return html`${clientSection(setup, origins)}
${execSection({ ...setup, withLogin: auth?.user !== undefined }, mirror.servesInstaller)}
${programsSection(baseUrl, mirror.programs ?? [])}
${trust}
${withToken ? authenticatedJobSection(jobs) : jobSection(jobs)}
${hostSection(setup, origins)}
${gitSection(setup, mirror.gitHosts ?? {})}
${servedSection(mirror.origins)}`
}

function introduction(servingMode: Supply, baseUrl: URL): Markup {
  const location = html`It runs at <code>${baseUrl.host}</code>, between your client and the registries that you install from.`
  return html`<div class="intro">
<h1>A caching mirror for Terraform and OpenTofu</h1>
${
  servingMode.mode === 'sealed'
    ? html`<p class="lead">${location} It is sealed: it serves ${sealedScope(servingMode)}, and never contacts a registry.</p>`
    : html`<p class="lead">${location} It fetches each archive once, and serves it even while a registry is slow or down. Providers are verified, and modules are trusted on first use.</p>
${flowPicture()}`
}
</div>`
}

function wrongPathNotice({ kind, baseUrl }: NonNullable<PageVisit['wrongPath']>): Markup {
  const what = kind === 'base-url' ? 'This path is for clients, not for browsers.' : 'Nothing is served at this path.'
  // The base URLs of the registry protocols name an origin; `REGISTRY` is the placeholder.
  const whose = baseUrl.includes('/REGISTRY/') ? ', where REGISTRY is the host of the source addresses' : ''
  return html`<div class="notice" role="alert"><p><strong>${what}</strong> The base URL for Terraform and OpenTofu is <code>${baseUrl}</code>, including the trailing slash${whose}. The configurations below use it.</p></div>`
}

function plainHttpNotice(): Markup {
  return html`<div class="notice"><p><strong>This address is plain http.</strong> Terraform and OpenTofu reject a network mirror without TLS. Put a reverse proxy that terminates TLS in front of the mirror, and set <code>publicUrl</code> to the address of the proxy.</p></div>`
}

function externalCaSection(baseUrl: URL): Markup {
  if (baseUrl.protocol !== 'https:') return html``
  return html`<section aria-labelledby="trust">
<h2 id="trust">Trust its certificate</h2>
<div class="content">
<p>The certificate for this address was not issued by the mirror’s own CA. If your machines do not trust it, ask the people who run this mirror for the CA certificate.</p>
</div>
</section>`
}

function footer({ version, manual }: PageSubject, { baseUrl, auth }: PageVisit): Markup {
  const link = (path: string, label: string): Markup =>
    html`<li><a href="${new URL(path, baseUrl).href}">${label}</a></li>`
  return html`<nav aria-label="Documentation and state">
${manual.length === 0 ? '' : html`<div><h2>Documentation</h2><ul>${manual.map(({ name, title }) => link(`docs/${name}`, title))}</ul></div>`}
<div><h2>State</h2><ul>${link('healthz', 'Health')}${link('readyz', 'Readiness')}${auth === undefined ? link('metrics', 'Metrics') : ''}</ul></div>
</nav>
<p>Terramirror ${version}. Free software under the Apache License 2.0.</p>`
}
