import type { HeaderModifierFilter, NameValuePair, RequestRedirectFilter } from './kubernetes/gateway-api.ts'
import type { ListenerCertificate } from './listener-certificate.ts'

/** Everything that the data plane needs, by the port on which the pod listens. */
export type RoutingTable = ReadonlyMap<number, GatewayPortRouting>

/** The listeners of one Gateway that share a port. */
export interface GatewayPortRouting {
  /** `NAMESPACE/NAME`. */
  readonly gateway: string
  /** The port that clients connect to. */
  readonly port: number
  readonly scheme: 'http' | 'https'
  /** By hostname pattern. */
  readonly listeners: ReadonlyMap<string, VirtualHost>
}

/** One listener. An invalid listener has no matches, but other listeners still do not get its hostname. */
export interface VirtualHost {
  readonly certificate: ListenerCertificate | undefined
  /** By hostname pattern of the route, in order of precedence. */
  readonly matches: ReadonlyMap<string, readonly RouteMatchCriteria[]>
}

/** What a request must have for a rule to apply. */
export interface RouteMatchCriteria {
  readonly isExact: boolean
  /** A prefix has no trailing slash, so the prefix `/` is empty. */
  readonly path: string
  readonly method: string | undefined
  /** With names in lower case. */
  readonly headers: readonly NameValuePair[]
  readonly queryParams: readonly NameValuePair[]
  readonly rule: RouteRuleAction
}

/** What happens to a request. Without a redirect and without backends, the response is 500. */
export interface RouteRuleAction {
  /** `NAMESPACE/NAME`. */
  readonly route: string
  readonly redirect?: RequestRedirectFilter | undefined
  readonly headerModifier?: HeaderModifierFilter | undefined
  readonly timeouts?: RouteTimeouts | undefined
  /** An invalid backend is undefined. It keeps its share of the requests, which get 500. */
  readonly backends: readonly { readonly weight: number; readonly backend: RouteBackend | undefined }[]
}

/** Both limits last until the end of the response. `Infinity` means no limit. */
export interface RouteTimeouts {
  /** For all attempts together. */
  readonly requestMs: number
  /** For each attempt. */
  readonly backendRequestMs: number
}

/** The ready endpoints behind one port of a Service. */
export interface RouteBackend {
  readonly endpoints: readonly BackendEndpoint[]
  readonly tls: BackendTlsSettings | undefined
}

/** An IP address and a port. */
export interface BackendEndpoint {
  readonly host: string
  readonly port: number
}

/** How a backend proves its identity. Without `ca` (PEM), the public roots apply. */
export interface BackendTlsSettings {
  readonly servername: string
  readonly ca?: string
}
