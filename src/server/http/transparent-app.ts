import type { IncomingMessage } from 'node:http'
import { Hono } from 'hono'
import { getPath } from 'hono/utils/url'
import { MirrorError } from '../../base/errors.ts'
import type { Reloadable } from '../../base/runtime/reloadable.ts'
import { findMirroredRepository, type MirroredGitHosts } from '../../terraform/protocol/git-rules.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { MIRRORED_PROGRAMS } from '../../terraform/protocol/programs.ts'
import { buildDiscoveryDocument } from '../../terraform/protocol/provider-registry.ts'
import type { PublicAppParts } from './public-app.ts'
import { toAbsoluteLink } from './requests/base-url.ts'
import { getRequestLogContext, type HonoNodeEnv, recordMatchedRoute } from './requests/request-log-context.ts'
import { toErrorResponse } from './responses/error-response.ts'
import {
  buildServiceDiscoveryLinks,
  MODULE_REGISTRY_BASE_PATH,
  PROVIDER_REGISTRY_BASE_PATH,
} from './responses/links.ts'
import { sendMetadataResponse } from './responses/metadata-response.ts'
import { createGitRoutes, GIT_BASE_PATH } from './routes/git-routes.ts'
import { createModuleRegistryRoutes } from './routes/module-registry-routes.ts'
import { createProviderRegistryRoutes } from './routes/provider-registry-routes.ts'
import { createReleaseSiteRoutes, PROGRAM_RELEASES_ROUTE_PREFIX } from './routes/release-routes.ts'

const DISCOVERY_PATH = '/.well-known/terraform.json'

export interface TransparentAppParts extends PublicAppParts {
  readonly hosts: readonly string[]
  readonly gitHosts: Reloadable<MirroredGitHosts>
}

/** Serves the downloads of registries, git hosts and release sites under their real names, and nothing else. */
export function createTransparentApp(given: TransparentAppParts): Hono<HonoNodeEnv> {
  const parts = { ...given, isTransparent: true }
  const app = new Hono<HonoNodeEnv>({
    strict: true,
    getPath: (request, options) => {
      const host = options?.env && findHost(options.env.incoming, parts)
      return (host && toMirrorPath(host, getPath(request), parts)) ?? '/'
    },
  })
  app.use((context, next) => {
    const host = findHost(context.env.incoming, parts)
    if (host !== undefined) getRequestLogContext(context.env.incoming).fields.host = host
    return next()
  })
  app.get(DISCOVERY_PATH, (context) => {
    const origin = recordMatchedRoute(context).fields.host as Hostname
    const links = buildServiceDiscoveryLinks(origin, toAbsoluteLink(context, parts, '/'))
    return sendMetadataResponse(context, { value: buildDiscoveryDocument(links), outcome: 'hit' })
  })
  app.route(PROVIDER_REGISTRY_BASE_PATH, createProviderRegistryRoutes(parts))
  app.route(MODULE_REGISTRY_BASE_PATH, createModuleRegistryRoutes(parts))
  if (parts.repositories !== undefined) app.route(GIT_BASE_PATH, createGitRoutes(parts.repositories))
  app.route(PROGRAM_RELEASES_ROUTE_PREFIX, createReleaseSiteRoutes(parts))
  app.notFound(({ env }) => {
    const logContext = getRequestLogContext(env.incoming)
    logContext.route = 'misdirected'
    throw misdirectedError(logContext.fields.host)
  })
  app.onError((error, { env }) => {
    const logContext = Object.assign(getRequestLogContext(env.incoming), { error })
    const options = { ...logContext, printsText: logContext.route === 'misdirected' }
    const { status, reasonPhrase, headers, body } = toErrorResponse(error, logContext.id, options)
    env.outgoing.statusMessage = reasonPhrase
    return new Response(body, { status, headers })
  })
  return app
}

/** The listed host that a request was sent to, on any port. */
function findHost({ headers }: IncomingMessage, { hosts }: TransparentAppParts): Hostname | undefined {
  const name = headers.host?.toLowerCase().replace(/\.?(?::\d+)?$/, '')
  return hosts.find((host) => host === name) as Hostname | undefined
}

/** The path at which the main listener serves the same download. Undefined for anything but a download. */
function toMirrorPath(host: Hostname, path: string, parts: TransparentAppParts): string | undefined {
  const { unrestrictedView, gitHosts } = parts
  const [, repositoryPath, service] = /^(.+)(\/info\/refs|\/git-upload-pack)$/.exec(path) ?? []
  const repository = service && findMirroredRepository(gitHosts(), `https://${host}${repositoryPath}`)
  if (repository) return `${GIT_BASE_PATH}${repository.host}/${repository.path}${service}`
  if (unrestrictedView.allowsOrigin(host)) {
    if (path === DISCOVERY_PATH) return path
    const [base] = /^\/v1\/(?:providers|modules)\//.exec(path) ?? []
    if (base) return path.startsWith(`${base}${host}/`) ? path : `${base}${host}/${path.slice(base.length)}`
  }
  const url = host + path
  const isProgram = Object.values(MIRRORED_PROGRAMS).some(
    ({ site, keyPath }) => `${url}/`.startsWith(site) || url === keyPath,
  )
  return isProgram && unrestrictedView.servesPrograms?.() ? PROGRAM_RELEASES_ROUTE_PREFIX + url : undefined
}

function misdirectedError(host: string | undefined): MirrorError {
  const message =
    host === undefined
      ? 'this name leads to Terramirror, but is not in its transparent.hosts; correct that setting or your DNS'
      : `${host} leads to Terramirror here, which serves only its downloads; other requests need a machine where that name leads to the real host`
  return new MirrorError('REQUEST_MISDIRECTED', message, {})
}
