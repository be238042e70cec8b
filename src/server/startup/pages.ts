import type { ServerCertificateSource } from '../../base/tls/server-certificate-source.ts'
import type { AuthConfig } from '../../config/auth-schema.ts'
import { listConfiguredCiIdentities } from '../../terraform/protocol/ci-job-yaml.ts'
import { findClientByDefaultRegistry } from '../../terraform/protocol/default-registry.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { findMirroredProgramByHost } from '../../terraform/protocol/programs.ts'
import { createCallerAccessProfile } from '../access/client-profile.ts'
import type { InstalledManual } from '../http/routes/manual.ts'
import type {
  CatalogOrManualPageRequest,
  PublicHtmlPageRequest,
  PublicSitePageRenderers,
} from '../http/routes/page-routes.ts'
import type { CatalogPermissions } from '../operations/catalog/catalog.ts'
import { renderCatalogPage } from '../ui/catalog/catalog-pages.ts'
import { OIDC_AUDIENCE_PLACEHOLDER } from '../ui/ci-section.ts'
import { renderManualPage } from '../ui/manual-pages.ts'
import { type PublicSiteInfo, renderPublicSignInPage } from '../ui/public-layout.ts'
import type { SetupPageOrigin } from '../ui/served-section.ts'
import { createSetupPageRenderer } from '../ui/setup-page.ts'
import type { CacheSizeTotals } from '../ui/status-line.ts'
import type { CallerPolicyView } from './access-control.ts'
import type { AssembledMirror } from './assemble-mirror.ts'

/** Gives the public pages their data. */
export function createPublicPages(
  mirror: AssembledMirror,
  identity: ServerCertificateSource | undefined,
  manual: InstalledManual,
): PublicSitePageRenderers {
  const { config, version, inventory, catalog, git } = mirror
  const { stored } = mirror.space.blobs
  const origins = () =>
    Object.entries(config.origins).map(
      ([host, { verification, filesystem, keys }]): SetupPageOrigin => ({
        host,
        signatures: verification.signatures,
        ...(filesystem !== undefined && { inHouseSigner: keys === undefined ? 'mirror' : 'publisher' }),
      }),
    )
  const usage = (): CacheSizeTotals => ({
    packages: inventory.isComplete ? inventory.count('provider') : undefined,
    isReplica: config.shared !== undefined,
    bytes: stored.isMeasured ? stored.sum.size : undefined,
  })
  const listsAll = () => config.auth !== undefined || config.page.catalog === 'all'
  const stateFor = ({ view }: PublicHtmlPageRequest) => ({
    version,
    mode: config.mode,
    hasInHouse: Object.entries(config.origins).some(
      ([host, { filesystem }]) => filesystem !== undefined && view.allowsOrigin(host as Hostname),
    ),
    // The totals would show one team that another has fetched something.
    usage: () => (view.filter?.isEnforced ? undefined : usage()),
    hasRepositories: listsAll() && git !== undefined,
    programs: createCallerAccessProfile(config, view).programs ?? [],
  })
  const siteFor = (request: CatalogOrManualPageRequest): PublicSiteInfo => {
    // Relative links work under every name and path prefix of the mirror.
    const root = '../'.repeat(request.url.pathname.split('/').length - 2) || './'
    return { ...stateFor(request), auth: request.auth, root }
  }
  const viewerOf = ({ allowsOrigin, filter }: CallerPolicyView): CatalogPermissions => ({
    allowsOrigin: (host) =>
      findMirroredProgramByHost(host)
        ? config.programs !== undefined
        : (listsAll() || findClientByDefaultRegistry(host) !== undefined) && allowsOrigin(host),
    allowsRepository: (address) => listsAll() && git?.operations.isAllowed(address) === true,
    filter,
  })
  return {
    setup: (request) =>
      createSetupPageRenderer({
        ...stateFor(request),
        origins: origins().filter(({ host }) => request.view.allowsOrigin(host as Hostname)),
        caPem: () => identity?.caPem?.(),
        identities: config.auth && identitiesShownTo(request, config.auth),
        hasLogin: config.auth?.login !== undefined,
        gitHosts: createCallerAccessProfile(config, request.view).git,
        servesInstaller: config.installer.enabled,
        manual: manual.pages,
      })(request),
    catalog: async (request) =>
      await renderCatalogPage({
        ...request,
        site: siteFor(request),
        catalog,
        viewer: viewerOf(request.view as CallerPolicyView),
        listsAll: listsAll(),
        now: mirror.now(),
      }),
    manual: (path, request) => renderManualPage(manual, path, siteFor(request), request.url),
    signIn: renderPublicSignInPage,
  }
}

/**
 * An audience may reveal a team. A visitor sees only the audience of its own identity, or of the identities that share
 * its token's policy. If there are none, audiences other than the mirror's URL are hidden.
 */
function identitiesShownTo({ auth, baseUrl }: Omit<PublicHtmlPageRequest, 'view'>, config: AuthConfig) {
  const { tokens } = config
  const identities = listConfiguredCiIdentities(config)
  const [, token] = Object.entries(tokens).find(([name]) => name === auth?.caller) ?? []
  const own = identities.filter(({ name, policy }) => name === auth?.caller || (token && token.policy === policy))
  if (own.length > 0) return own
  return identities.map(({ audience }) => ({
    audience: audience === baseUrl.href ? audience : OIDC_AUDIENCE_PLACEHOLDER,
  }))
}
