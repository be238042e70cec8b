import type { IncomingMessage } from 'node:http'
import { type Context, Hono } from 'hono'
import type { JsonObject } from '../../../base/json.ts'
import { nameOf } from '../../../base/token-holder.ts'
import {
  CLIENT_PROFILE_PATH,
  type ClientProfile,
  DIRECT_DOWNLOAD_PATH,
} from '../../../terraform/protocol/client-profile.ts'
import { type Hostname, parseHostname } from '../../../terraform/protocol/hostname.ts'
import { assertItemVersion, type ItemVersion, parseFullAddress } from '../../../terraform/protocol/item-address.ts'
import { LOGIN_PATH } from '../../../terraform/protocol/login.ts'
import { discoveryDocument } from '../../../terraform/protocol/provider-registry.ts'
import type { LoginOffer } from '../../access/gate.ts'
import { assertOriginAllowed, type View } from '../../mirror/view.ts'
import { publicBaseOf } from '../requests/base-url.ts'
import { viewOf } from '../requests/caller.ts'
import { isTerraformOrOpenTofu } from '../requests/client-program.ts'
import { accountForRoute, exchangeOf, type HttpEnv } from '../requests/exchange.ts'
import { sendDocument } from '../responses/document-response.ts'
import { discoveryLinks } from '../responses/links.ts'

export interface ServiceDiscoveryParts {
  /** Undefined without `auth.login`. */
  readonly login: () => LoginOffer | undefined
  /** All configured origins: discovery is the same for every caller. */
  readonly unrestrictedView: View
  readonly getImplicitOrigin: (incoming: IncomingMessage) => Hostname
  readonly publicUrl: string | undefined
  readonly getClientProfile: (view: View) => ClientProfile
  readonly allowsDirectDownload: (view: View, item: ItemVersion) => Promise<boolean>
}

/**
 * Service discovery for source addresses that begin with the mirror's own host. Both services point to the origin from
 * `resolveImplicitOrigin`. If that origin is not served and there is no login, a 404 tells clients that the host has no
 * services.
 * Below an origin's name, the discovery document points to that origin's services, for tools that take one registry
 * URL. It is served for every host name, so it does not reveal which origins exist. The client profile does, so it
 * needs credentials like any other metadata.
 */
export function createServiceDiscoveryRoutes(parts: ServiceDiscoveryParts): Hono<HttpEnv> {
  const { unrestrictedView, getImplicitOrigin, publicUrl } = parts
  const routes = new Hono<HttpEnv>()
  routes.get('/.well-known/terraform.json', async (context) => {
    accountForRoute(context)
    const service = await parts.login()?.findService()
    const login = service && { 'login.v1': service }
    const origin = getImplicitOrigin(context.env.incoming)
    if (login && !unrestrictedView.allowsOrigin(origin)) return sendDocument(context, { value: login, outcome: 'hit' })
    assertOriginAllowed(unrestrictedView, origin)
    return sendServices(context, origin, getMirrorRootLink(context, { publicUrl, relative: '../' }), login)
  })
  routes.get('/:hostname/.well-known/terraform.json', (context) => {
    accountForRoute(context)
    const origin = parseHostname(context.req.param('hostname'))
    return sendServices(context, origin, getMirrorRootLink(context, { publicUrl, relative: '../../' }))
  })
  routes.get(`/${CLIENT_PROFILE_PATH}`, (context) => {
    accountForRoute(context)
    const { fields, identityRank } = exchangeOf(context.env.incoming).caller ?? {}
    const ignoresToken = fields?.ignoredToken ? true : undefined
    const value = {
      ...parts.getClientProfile(viewOf(context)),
      caller: fields?.issuer ? nameOf(fields) : fields?.caller,
      identity: fields?.issuer && fields.caller,
      identityRank,
      ignoresToken,
    }
    return sendDocument(context, { value, outcome: 'hit' })
  })
  routes.get(`/${DIRECT_DOWNLOAD_PATH}`, async (context) => {
    accountForRoute(context)
    const { address = '', version = '' } = context.req.query()
    const item = parseFullAddress(address)
    const allowed = await parts.allowsDirectDownload(viewOf(context), {
      ...item,
      version: assertItemVersion(item.kind, version),
    })
    return sendDocument(context, { value: { allowed }, outcome: 'hit' })
  })
  routes.get(`/${LOGIN_PATH}`, (context) => {
    accountForRoute(context)
    const login = parts.login()
    return login ? sendDocument(context, { value: login.settings, outcome: 'hit' }) : context.notFound()
  })
  return routes
}

function sendServices(context: Context<HttpEnv>, origin: Hostname, root: string, more?: JsonObject): Response {
  const value = { ...discoveryDocument(discoveryLinks(origin, root)), ...more }
  return sendDocument(context, { value, outcome: 'hit' })
}

/**
 * The link from the discovery document to the mirror's root. Terraform and OpenTofu resolve relative paths, which also
 * work behind a path prefix. Other tools, such as Terragrunt and Renovate, only append a path to the host.
 */
function getMirrorRootLink(
  context: Context<HttpEnv>,
  { publicUrl, relative }: { publicUrl: string | undefined; relative: string },
): string {
  if (isTerraformOrOpenTofu(context.req.header('user-agent'))) return relative
  // Only a relative path keeps the token without repeating it.
  if (exchangeOf(context.env.incoming).auth?.hasPathToken) return relative
  return publicBaseOf(context, publicUrl)?.href ?? '/'
}
