import type {
  GatewayHeaderModifierFilter,
  GatewayNameValuePair,
  GatewayRequestRedirectFilter,
} from './kubernetes/gateway-api.ts'
import type { GatewayListenerCertificate } from './listener-certificate.ts'

/** Everything that the data plane needs, by the port on which the pod listens. */
export type GatewayRoutingTable = ReadonlyMap<number, GatewayPortRouting>

/** The listeners of one Gateway that share a port. */
export interface GatewayPortRouting {
  /** `NAMESPACE/NAME`. */
  readonly gateway: string
  /** The port that clients connect to. */
  readonly port: number
  readonly scheme: 'http' | 'https'
  /** By hostname pattern. */
  readonly listeners: ReadonlyMap<string, GatewayVirtualHost>
}

/** One listener. An invalid listener has no matches, but other listeners still do not get its hostname. */
export interface GatewayVirtualHost {
  readonly certificate: GatewayListenerCertificate | undefined
  /** By hostname pattern of the route, in order of precedence. */
  readonly matches: ReadonlyMap<string, readonly GatewayRouteMatchCriteria[]>
}

/** What a request must have for a rule to apply. */
export interface GatewayRouteMatchCriteria {
  readonly isExact: boolean
  /** A prefix has no trailing slash, so the prefix `/` is empty. */
  readonly path: string
  readonly method: string | undefined
  /** With names in lower case. */
  readonly headers: readonly GatewayNameValuePair[]
  readonly queryParams: readonly GatewayNameValuePair[]
  readonly rule: GatewayRouteRuleAction
}

/** What happens to a request. Without a redirect and without backends, the response is 500. */
export interface GatewayRouteRuleAction {
  /** `NAMESPACE/NAME`. */
  readonly route: string
  readonly redirect?: GatewayRequestRedirectFilter | undefined
  readonly headerModifier?: GatewayHeaderModifierFilter | undefined
  readonly timeouts?: GatewayRouteTimeouts | undefined
  /** An invalid backend is undefined. It keeps its share of the requests, which get 500. */
  readonly backends: readonly { readonly weight: number; readonly backend: GatewayRouteBackend | undefined }[]
}

/** Both limits last until the end of the response. `Infinity` means no limit. */
export interface GatewayRouteTimeouts {
  /** For all attempts together. */
  readonly requestMs: number
  /** For each attempt. */
  readonly backendRequestMs: number
}

/** The ready endpoints behind one port of a Service. */
export interface GatewayRouteBackend {
  readonly endpoints: readonly GatewayBackendEndpoint[]
  readonly tls: GatewayBackendTlsSettings | undefined
}

/** An IP address and a port. */
export interface GatewayBackendEndpoint {
  readonly host: string
  readonly port: number
}

/** How a backend proves its identity. Without `ca` (PEM), the public roots apply. */
export interface GatewayBackendTlsSettings {
  readonly servername: string
  readonly ca?: string
}
