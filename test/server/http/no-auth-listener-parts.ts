import type { PublicListenerParts } from '../../../src/server/http/public-listener.ts'
import { findPublicRequestError } from '../../../src/server/http/request-listener.ts'
import { TrustedProxies } from '../../../src/server/http/requests/trusted-proxies.ts'
import { unrestrictedView } from '../mirror/parts-fixture.ts'

/** The parts of a listener that lets everybody see everything. */
export const noAuthListenerParts: Pick<PublicListenerParts, 'gate' | 'proxies' | 'findRejection'> = {
  gate: () => ({ anonymous: { fields: {}, view: unrestrictedView } }),
  proxies: () => new TrustedProxies([]),
  findRejection: findPublicRequestError,
}
