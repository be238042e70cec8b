import type { IncomingMessage } from 'node:http'
import { Hono } from 'hono'
import { getPath } from 'hono/utils/url'
import { MirrorError } from '../../base/errors.ts'
import type { ClientProfile } from '../../terraform/protocol/client-profile.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import type { ItemVersion } from '../../terraform/protocol/item-address.ts'
import type { LoginOffer } from '../access/gate.ts'
import type { Metrics } from '../metrics/metrics.ts'
import type { Modules } from '../mirror/modules/modules.ts'
import type { Delivery } from '../mirror/providers/archive-download.ts'
import type { Providers } from '../mirror/providers/providers.ts'
import type { UncompressedArchives } from '../mirror/providers/uncompressed-archives.ts'
import type { Repositories } from '../mirror/repositories/repositories.ts'
import type { Sources } from '../mirror/upstreams.ts'
import type { View } from '../mirror/view.ts'
import type { RepositoryFiles } from '../operations/wanted/lacks-directory.ts'
import { baseUrlOf } from './requests/base-url.ts'
import { exchangeOf, type HttpEnv } from './requests/exchange.ts'
import type { HotDocuments } from './responses/hot-documents.ts'
import {
  MODULE_REGISTRY_BASE,
  NETWORK_MIRROR_BASE,
  PROVIDER_REGISTRY_BASE,
  UNCOMPRESSED_BASE,
} from './responses/links.ts'
import { addDefaultOrigin } from './routes/default-origin.ts'
import { createExplainRoutes } from './routes/explain-routes.ts'
import { createGitRoutes, GIT_BASE } from './routes/git-routes.ts'
import { createHealthRoutes, type Lifecycle } from './routes/health-routes.ts'
import { createInstallerRoutes, type InstallerRouteParts } from './routes/installer-routes.ts'
import { createModuleRegistryRoutes } from './routes/module-registry-routes.ts'
import { createNetworkMirrorRoutes } from './routes/network-mirror-routes.ts'
import { createPageRoutes, isBrowser, redirectBrowser, sendError, sendPage } from './routes/page-routes.ts'
import { createProviderRegistryRoutes } from './routes/provider-registry-routes.ts'
import { createReleaseRoutes, RELEASES_BASE, type ReleaseRouteParts } from './routes/release-routes.ts'
import { createServiceDiscoveryRoutes } from './routes/service-discovery-routes.ts'
import { createSignInRoutes, type SignInRouteParts } from './routes/sign-in-routes.ts'

export interface PublicAppParts extends SignInRouteParts, InstallerRouteParts, Pick<ReleaseRouteParts, 'programKeys'> {
  readonly providers: Providers
  /** Undefined without `archives.uncompressed`. */
  readonly uncompressed?: UncompressedArchives | undefined
  readonly modules: Modules
  readonly sources: Sources
  /**
   * All configured origins. Use it only for results that are the same for every caller. Routes call `getCallerView`.
   */
  readonly unrestrictedView: View
  readonly getClientProfile: (view: View) => ClientProfile
  readonly allowsDirectDownload: (view: View, item: ItemVersion) => Promise<boolean>
  readonly login: () => LoginOffer | undefined
  readonly instanceId: string
  readonly delivery: Delivery
  readonly responseCache: HotDocuments
  readonly lifecycle: () => Lifecycle
  readonly metrics: Metrics
  /** The origin to use if the path does not name one. */
  readonly getImplicitOrigin: (incoming: IncomingMessage) => Hostname
  /** Undefined unless git repositories are served. */
  readonly repositories?: Repositories | undefined
  readonly repositoryFiles?: RepositoryFiles | undefined
}

/** Everything that the public listener serves. */
export function createPublicApp(parts: PublicAppParts): Hono<HttpEnv> {
  const { unrestrictedView, getImplicitOrigin } = parts
  const app = new Hono<HttpEnv>({
    strict: true,
    getPath: (request, options) =>
      addDefaultOrigin(getPath(request), () => {
        const origin = options?.env && getImplicitOrigin(options.env.incoming)
        return origin && unrestrictedView.allowsOrigin(origin) ? origin : undefined
      }),
  })
  app.route(NETWORK_MIRROR_BASE, createNetworkMirrorRoutes(parts))
  if (parts.uncompressed) app.route(UNCOMPRESSED_BASE, createNetworkMirrorRoutes(parts, parts.uncompressed))
  app.route(PROVIDER_REGISTRY_BASE, createProviderRegistryRoutes(parts))
  app.route(MODULE_REGISTRY_BASE, createModuleRegistryRoutes(parts))
  if (parts.repositories !== undefined)
    app.route(GIT_BASE, createGitRoutes(parts.repositories, { hasParent: parts.sources.parentOf !== undefined }))
  app.route('/', createServiceDiscoveryRoutes(parts))
  app.route('/', createExplainRoutes(parts))
  app.route(RELEASES_BASE, createReleaseRoutes(parts))
  app.route('/', createHealthRoutes(parts))
  app.route('/', createInstallerRoutes(parts))
  app.route('/', createSignInRoutes(parts))
  app.route('/', createPageRoutes(parts))
  app.notFound((context) => {
    exchangeOf(context.env.incoming).route = 'not found'
    const base = baseUrlOf(context, parts.publicUrl)
    // Clients accept a network mirror only over HTTPS, whichever scheme this request used.
    base.protocol = 'https:'
    if (!parts.uncompressed && context.req.path.startsWith(UNCOMPRESSED_BASE)) throw uncompressedDisabledError(base)
    throw routeNotFound(context.req.path, base)
  })
  app.onError((error, context) => {
    const exchange = exchangeOf(context.env.incoming)
    exchange.error = error
    const maySeePage = exchange.caller !== undefined && exchange.caller.assertScope === undefined
    if (error instanceof MirrorError && error.is('ROUTE_NOT_FOUND') && isBrowser(context) && maySeePage) {
      const [isListed, address] = PROVIDER_PAGE.exec(new URL(context.req.url).pathname) ?? []
      if (isListed) {
        delete exchange.error
        return redirectBrowser(context, parts, `browse/providers${address ?? ''}`)
      }
      if (!parts.uncompressed && context.req.path.startsWith(UNCOMPRESSED_BASE)) return sendError(context, parts, error)
      const kind = BASE_URL.test(context.req.path) ? 'base-url' : 'nothing-here'
      return sendPage(context, parts, { kind, baseUrl: error.fields.baseUrl })
    }
    return sendError(context, parts, error)
  })
  return app
}

/** The network mirror's base URL, and a provider below it. Both lead browsers to the catalog. */
const PROVIDER_PAGE = /^\/providers((?:\/[^/]+){3})?\/?$/

/** The paths of base URLs, complete and incomplete. */
const BASE_URL = /^\/(?:providers(?:-uncompressed)?|v1\/(?:providers|modules)(?:\/[^/]+)?)\/?$/

/** How each protocol's requests end, and the service that a `host` block must name for it. */
const REGISTRY_PROTOCOLS = [
  { service: 'modules.v1', base: MODULE_REGISTRY_BASE, pattern: /^\/v1\/modules\/|\/download$/ },
  { service: 'providers.v1', base: PROVIDER_REGISTRY_BASE, pattern: /\/(?:versions|download\/[^/]+\/[^/]+)$/ },
]

/** Names the right base URL for the protocol that the client seems to speak. */
function routeNotFound(path: string, root: URL): MirrorError {
  const registry = REGISTRY_PROTOCOLS.find(({ pattern }) => pattern.test(path))
  const base = registry === undefined ? NETWORK_MIRROR_BASE : `${registry.base}REGISTRY/`
  const baseUrl = new URL(base.slice(1), root).href
  const setting =
    registry === undefined
      ? `network_mirror { url = "${baseUrl}" }`
      : `host "REGISTRY" { services = { "${registry.service}" = "${baseUrl}" } }, where REGISTRY is the host of the source addresses`
  const message = `nothing is served at this path; Terraform and OpenTofu reach this mirror with ${setting} (with the trailing slash)`
  return new MirrorError('ROUTE_NOT_FOUND', message, { baseUrl })
}

function uncompressedDisabledError(root: URL): MirrorError {
  const baseUrl = new URL(NETWORK_MIRROR_BASE.slice(1), root).href
  const message = `this mirror does not serve uncompressed providers; set "archives.uncompressed: true" and restart it, or use ${baseUrl}`
  return new MirrorError('ROUTE_NOT_FOUND', message, { baseUrl })
}
