import type { PublicRequestHandlerParts } from '../../../src/server/http/public-request-handler.ts'
import { findBadMethodOrUrlError } from '../../../src/server/http/request-listener.ts'
import { TrustedProxies } from '../../../src/server/http/requests/trusted-proxies.ts'
import { unrestrictedView } from '../mirror/parts-fixture.ts'

/** The parts of a listener that lets everybody see everything. */
export const noAuthListenerParts: Omit<PublicRequestHandlerParts, 'recorder'> = {
  authenticator: () => ({ anonymous: { fields: {}, view: unrestrictedView } }),
  proxies: () => new TrustedProxies([]),
  findRejection: findBadMethodOrUrlError,
  maxRequests: Number.POSITIVE_INFINITY,
  publicUrl: undefined,
  denialApp: undefined,
  requestFastPath: () => false,
  socketFastPath: undefined,
}
