import type { IncomingMessage } from 'node:http'
import { type Context, Hono } from 'hono'
import type { JsonObject } from '../../../base/json.ts'
import { getOidcTokenHolderName } from '../../../base/token-holder.ts'
import {
  type CallerAccessProfile,
  CLIENT_PROFILE_PATH,
  ORIGIN_FALLBACK_CHECK_PATH,
} from '../../../terraform/protocol/client-profile.ts'
import { type Hostname, parseHostname } from '../../../terraform/protocol/hostname.ts'
import {
  type ItemVersion,
  parseFullItemAddress,
  parseItemVersionOrThrow,
} from '../../../terraform/protocol/item-address.ts'
import { OIDC_LOGIN_SETTINGS_PATH } from '../../../terraform/protocol/login.ts'
import { buildDiscoveryDocument } from '../../../terraform/protocol/provider-registry.ts'
import type { LoginServiceAdvertiser } from '../../access/caller-authenticator.ts'
import { assertOriginAllowed, type CallerAccessView } from '../../mirror/view.ts'
import { findMatchingPublicUrl } from '../requests/base-url.ts'
import { getCallerAccessView } from '../requests/caller.ts'
import { getRequestLogContext, type HonoNodeEnv, recordMatchedRoute } from '../requests/request-log-context.ts'
import { isTerraformOrOpenTofuUserAgent } from '../requests/user-agent.ts'
import { buildServiceDiscoveryLinks } from '../responses/links.ts'
import { sendMetadataResponse } from '../responses/metadata-response.ts'

export interface ServiceDiscoveryRouteParts {
  /** Undefined without `auth.login`. */
  readonly login: () => LoginServiceAdvertiser | undefined
  /** All configured origins: discovery is the same for every caller. */
  readonly unrestrictedView: CallerAccessView
  readonly getImplicitOrigin: (incoming: IncomingMessage) => Hostname
  readonly publicUrl: string | undefined
  readonly getClientProfile: (view: CallerAccessView) => CallerAccessProfile
  readonly allowsDirectDownload: (view: CallerAccessView, item: ItemVersion) => Promise<boolean>
}

/**
 * Service discovery for source addresses that begin with the mirror's own host. Both services point to the origin from
 * `resolveOriginFromRequestHost`. If that origin is not served and there is no login, a 404 tells clients that the host
 * has no services. Below an origin's name, the discovery document points to that origin's services, for tools that take
 * one registry URL. It is served for every host name, so it does not reveal which origins exist. The client profile
 * does, so it needs credentials like any other metadata.
 */
export function createServiceDiscoveryRoutes(parts: ServiceDiscoveryRouteParts): Hono<HonoNodeEnv> {
  const { unrestrictedView, getImplicitOrigin, publicUrl } = parts
  const routes = new Hono<HonoNodeEnv>()
  routes.get('/.well-known/terraform.json', async (context) => {
    recordMatchedRoute(context)
    const service = await parts.login()?.findService()
    const login = service && { 'login.v1': service }
    const origin = getImplicitOrigin(context.env.incoming)
    if (login && !unrestrictedView.allowsOrigin(origin))
      return sendMetadataResponse(context, { value: login, outcome: 'hit' })
    assertOriginAllowed(unrestrictedView, origin)
    return sendServices(context, origin, getMirrorRootLink(context, { publicUrl, relative: '../' }), login)
  })
  routes.get('/:hostname/.well-known/terraform.json', (context) => {
    recordMatchedRoute(context)
    const origin = parseHostname(context.req.param('hostname'))
    return sendServices(context, origin, getMirrorRootLink(context, { publicUrl, relative: '../../' }))
  })
  routes.get(`/${CLIENT_PROFILE_PATH}`, (context) => {
    recordMatchedRoute(context)
    const { fields, identityRank } = getRequestLogContext(context.env.incoming).caller ?? {}
    const ignoresToken = fields?.ignoredToken ? true : undefined
    const value = {
      ...parts.getClientProfile(getCallerAccessView(context)),
      caller: fields?.issuer ? getOidcTokenHolderName(fields) : fields?.caller,
      identity: fields?.issuer && fields.caller,
      identityRank,
      ignoresToken,
    }
    return sendMetadataResponse(context, { value, outcome: 'hit' })
  })
  routes.get(`/${ORIGIN_FALLBACK_CHECK_PATH}`, async (context) => {
    recordMatchedRoute(context)
    const { address = '', version = '' } = context.req.query()
    const item = parseFullItemAddress(address)
    const allowed = await parts.allowsDirectDownload(getCallerAccessView(context), {
      ...item,
      version: parseItemVersionOrThrow(item.kind, version),
    })
    return sendMetadataResponse(context, { value: { allowed }, outcome: 'hit' })
  })
  routes.get(`/${OIDC_LOGIN_SETTINGS_PATH}`, (context) => {
    recordMatchedRoute(context)
    const login = parts.login()
    return login ? sendMetadataResponse(context, { value: login.settings, outcome: 'hit' }) : context.notFound()
  })
  return routes
}

function sendServices(context: Context<HonoNodeEnv>, origin: Hostname, root: string, more?: JsonObject): Response {
  const value = { ...buildDiscoveryDocument(buildServiceDiscoveryLinks(origin, root)), ...more }
  return sendMetadataResponse(context, { value, outcome: 'hit' })
}

/**
 * The link from the discovery document to the mirror's root. Terraform and OpenTofu resolve relative paths, which also
 * work behind a path prefix. Other tools, such as Terragrunt and Renovate, only append a path to the host.
 */
function getMirrorRootLink(
  context: Context<HonoNodeEnv>,
  { publicUrl, relative }: { publicUrl: string | undefined; relative: string },
): string {
  if (isTerraformOrOpenTofuUserAgent(context.req.header('user-agent'))) return relative
  // Only a relative path keeps the token without repeating it.
  if (getRequestLogContext(context.env.incoming).auth?.hasPathToken) return relative
  return findMatchingPublicUrl(context, publicUrl)?.href ?? '/'
}
