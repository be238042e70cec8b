import type { HeaderModifier, NamedValue, Redirect } from './kubernetes/gateway-api.ts'
import type { ListenerCertificate } from './listener-certificate.ts'

/** Everything that the data plane needs, by the port on which the pod listens. */
export type RoutingTable = ReadonlyMap<number, GatewayPort>

/** The listeners of one Gateway that share a port. */
export interface GatewayPort {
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
  readonly matches: ReadonlyMap<string, readonly Match[]>
}

/** What a request must have for a rule to apply. */
export interface Match {
  readonly isExact: boolean
  /** A prefix has no trailing slash, so the prefix `/` is empty. */
  readonly path: string
  readonly method: string | undefined
  /** With names in lower case. */
  readonly headers: readonly NamedValue[]
  readonly queryParams: readonly NamedValue[]
  readonly rule: Rule
}

/** What happens to a request. Without a redirect and without backends, the response is 500. */
export interface Rule {
  /** `NAMESPACE/NAME`. */
  readonly route: string
  readonly redirect?: Redirect | undefined
  readonly headerModifier?: HeaderModifier | undefined
  readonly timeouts?: Timeouts | undefined
  /** An invalid backend is undefined. It keeps its share of the requests, which get 500. */
  readonly backends: readonly { readonly weight: number; readonly backend: Backend | undefined }[]
}

/** Both limits last until the end of the response. `Infinity` means no limit. */
export interface Timeouts {
  /** For all attempts together. */
  readonly requestMs: number
  /** For each attempt. */
  readonly backendRequestMs: number
}

/** The ready endpoints behind one port of a Service. */
export interface Backend {
  readonly endpoints: readonly Endpoint[]
  readonly tls: BackendTls | undefined
}

/** An IP address and a port. */
export interface Endpoint {
  readonly host: string
  readonly port: number
}

/** How a backend proves its identity. Without `ca` (PEM), the public roots apply. */
export interface BackendTls {
  readonly servername: string
  readonly ca?: string
}
