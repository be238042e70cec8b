import type { IncomingMessage } from 'node:http'
import type { GatewayHeaderModifierFilter } from '../kubernetes/gateway-api.ts'
import type { GatewayPortRouting } from '../routing-table.ts'

/** These describe one connection (RFC 9110, 7.6.1). */
const HOP_BY_HOP =
  /^(?:connection|keep-alive|proxy-(?:connection|authenticate|authorization)|te|trailer|transfer-encoding|upgrade|expect)$/
/** Headers in which a client claims where the request comes from. Some servers read `_` as `-`. */
const FORWARDING = /^(?:forwarded|x[-_]forwarded[-_].*|x[-_]real[-_]ip)$/

/** Header values by name in lower case. */
export type GatewayHeaderValuesByName = Record<string, string | string[]>

/** The headers of a message that a proxy passes on. */
export function stripHopByHopHeaders({ headers, headersDistinct }: IncomingMessage): GatewayHeaderValuesByName {
  const named = headers.connection
    ?.toLowerCase()
    .split(',')
    .map((name) => name.trim())
  const passed: GatewayHeaderValuesByName = Object.create(null)
  for (const [name, values = []] of Object.entries(headersDistinct)) {
    if (!HOP_BY_HOP.test(name) && !named?.includes(name)) passed[name] = values
  }
  return passed
}

/** The headers for the backend. `X-Forwarded-For` has only the address of the connection, so a backend can trust it. */
export function buildGatewayBackendHeaders(
  request: IncomingMessage,
  port: GatewayPortRouting,
  modifier: GatewayHeaderModifierFilter = {},
): GatewayHeaderValuesByName {
  const headers = stripHopByHopHeaders(request)
  for (const name of Object.keys(headers)) if (FORWARDING.test(name)) delete headers[name]
  headers.host = request.headers.host ?? ''
  headers['x-forwarded-for'] = request.socket.remoteAddress?.replace(/^::ffff:/, '') ?? 'unknown'
  headers['x-forwarded-host'] = headers.host
  headers['x-forwarded-proto'] = port.scheme

  for (const name of modifier.remove ?? []) delete headers[name.toLowerCase()]
  // If names differ only in case, the first one wins.
  for (const { name, value } of modifier.set?.toReversed() ?? []) headers[name.toLowerCase()] = value
  const added = new Map(modifier.add?.toReversed().map(({ name, value }) => [name.toLowerCase(), value]))
  for (const [name, value] of added) headers[name] = [headers[name] ?? [], value].flat().join()

  // If `Connection` or a filter could change the framing, the backend would read the body as another request.
  for (const name of ['content-length', 'transfer-encoding']) {
    const value = request.headers[name]
    if (value === undefined) delete headers[name]
    else headers[name] = value
  }
  return headers
}
