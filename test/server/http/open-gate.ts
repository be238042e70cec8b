import type { PublicListenerParts } from '../../../src/server/http/public-listener.ts'
import { findPublicRefusal } from '../../../src/server/http/request-listener.ts'
import { TrustedProxies } from '../../../src/server/http/requests/trusted-proxies.ts'
import { everything } from '../mirror/parts-fixture.ts'

/** The parts of a listener that lets everybody see everything. */
export const openToAll: Pick<PublicListenerParts, 'gate' | 'proxies' | 'findRejection'> = {
  gate: () => ({ anonymous: { fields: {}, view: everything } }),
  proxies: () => new TrustedProxies([]),
  findRejection: findPublicRefusal,
}
