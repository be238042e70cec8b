import type { TlsIdentity } from '../../base/tls/tls-identity.ts'
import type { AuthConfig } from '../../config/auth-schema.ts'
import { clientOfRegistry } from '../../terraform/protocol/default-registry.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { listJobIdentities } from '../../terraform/protocol/job-client-configuration.ts'
import { findProgramAt } from '../../terraform/protocol/programs.ts'
import { createClientProfile } from '../access/client-profile.ts'
import type { Manual } from '../http/routes/manual.ts'
import type { BrowseVisit, Pages, PageVisit } from '../http/routes/page-routes.ts'
import type { Viewer } from '../operations/catalog/catalog.ts'
import { renderCatalog } from '../ui/catalog/catalog-pages.ts'
import { AUDIENCE_PLACEHOLDER } from '../ui/job-section.ts'
import { renderManual } from '../ui/manual-pages.ts'
import { createPage } from '../ui/page.ts'
import { renderSignIn, type Site } from '../ui/public-frame.ts'
import type { CacheUsage } from '../ui/state-line.ts'
import type { Mirror } from './assemble-mirror.ts'
import type { PolicyView } from './configured-access.ts'

/** Gives the public pages their data. */
export function createPages(mirror: Mirror, identity: TlsIdentity | undefined, manual: Manual): Pages {
  const { config, version, inventory, catalog, git } = mirror
  const { stored } = mirror.space.blobs
  const origins = () =>
    Object.entries(config.origins).map(([host, { verification }]) => ({ host, signatures: verification.signatures }))
  const usage = (): CacheUsage => ({
    packages: inventory.isComplete ? inventory.count('provider') : undefined,
    isReplica: config.shared !== undefined,
    bytes: stored.isMeasured ? stored.sum.size : undefined,
  })
  const listsAll = () => config.auth !== undefined || config.page.catalog === 'all'
  const stateFor = ({ view }: PageVisit) => ({
    version,
    mode: config.mode,
    hasInHouse: Object.entries(config.origins).some(
      ([host, { filesystem }]) => filesystem !== undefined && view.allowsOrigin(host as Hostname),
    ),
    // The totals would show one team that another has fetched something.
    usage: () => (view.filter?.isEnforced ? undefined : usage()),
    hasRepositories: listsAll() && git !== undefined,
    programs: createClientProfile(config, view).programs ?? [],
  })
  const siteFor = (visit: BrowseVisit): Site => {
    // Relative links work under every name and path prefix of the mirror.
    const root = '../'.repeat(visit.url.pathname.split('/').length - 2) || './'
    return { ...stateFor(visit), auth: visit.auth, root }
  }
  const viewerOf = ({ allowsOrigin, filter }: PolicyView): Viewer => ({
    allowsOrigin: (host) =>
      findProgramAt(host)
        ? config.programs !== undefined
        : (listsAll() || clientOfRegistry(host) !== undefined) && allowsOrigin(host),
    allowsRepository: (address) => listsAll() && git?.operations.isAllowed(address) === true,
    filter,
  })
  return {
    setup: (visit) =>
      createPage({
        ...stateFor(visit),
        origins: origins().filter(({ host }) => visit.view.allowsOrigin(host as Hostname)),
        caPem: () => identity?.caPem?.(),
        identities: config.auth && identitiesShownTo(visit, config.auth),
        gitHosts: createClientProfile(config, visit.view).git,
        servesInstaller: config.installer.enabled,
        manual: manual.pages,
      })(visit),
    catalog: async (visit) =>
      await renderCatalog({
        ...visit,
        site: siteFor(visit),
        catalog,
        viewer: viewerOf(visit.view as PolicyView),
        listsAll: listsAll(),
        now: mirror.now(),
      }),
    manual: (path, visit) => renderManual(manual, path, siteFor(visit), visit.url),
    signIn: renderSignIn,
  }
}

/**
 * An audience may reveal a team. A visitor sees only the audience of its own identity, or of the identities that share
 * its token's policy. If there are none, audiences other than the mirror's URL are hidden.
 */
function identitiesShownTo({ auth, baseUrl }: Omit<PageVisit, 'view'>, config: AuthConfig) {
  const { tokens } = config
  const identities = listJobIdentities(config)
  const [, token] = Object.entries(tokens).find(([name]) => name === auth?.caller) ?? []
  const own = identities.filter(({ name, policy }) => name === auth?.caller || (token && token.policy === policy))
  if (own.length > 0) return own
  return identities.map(({ audience }) => ({ audience: audience === baseUrl.href ? audience : AUDIENCE_PLACEHOLDER }))
}
