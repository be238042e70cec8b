import type { KubeObject, KubeStatusCondition, KubeStringMap, LabelSelector } from './objects.ts'

/* The fields of the Gateway API that the gateway reads. A field with a default in its CRD is not optional here. */

export const GATEWAY_API_GROUP = 'gateway.networking.k8s.io'

export interface KubeObjectReference {
  readonly group: string
  readonly kind: string
  readonly name: string
  readonly namespace?: string | undefined
  readonly sectionName?: string
  readonly port?: number
}

export interface KubeGatewayClass extends KubeObject {
  readonly spec: { readonly controllerName: string; readonly parametersRef?: KubeObjectReference }
  readonly status?: { readonly conditions?: readonly KubeStatusCondition[] }
}

export interface GatewayListener {
  readonly name: string
  readonly port: number
  readonly protocol: string
  readonly hostname?: string
  readonly tls?: { readonly certificateRefs?: readonly KubeObjectReference[]; readonly options?: KubeStringMap }
  readonly allowedRoutes: {
    readonly kinds?: readonly { readonly group: string; readonly kind: string }[]
    readonly namespaces: { readonly from: string; readonly selector?: LabelSelector }
  }
}

export interface KubeGateway extends KubeObject {
  readonly spec: {
    readonly gatewayClassName: string
    readonly listeners: readonly GatewayListener[]
    readonly addresses?: readonly unknown[]
    readonly tls?: { readonly frontend?: unknown; readonly backend?: unknown }
    readonly infrastructure?: {
      readonly parametersRef?: KubeObjectReference
      readonly labels?: KubeStringMap
      readonly annotations?: KubeStringMap
    }
  }
  readonly status?: {
    readonly conditions?: readonly KubeStatusCondition[]
    readonly listeners?: readonly { readonly name: string; readonly conditions: readonly KubeStatusCondition[] }[]
  }
}

export interface GatewayNameValuePair {
  readonly name: string
  readonly value: string
}

export interface KubeHttpRouteMatch {
  readonly path: { readonly type: string; readonly value: string }
  readonly method?: string
  readonly headers?: readonly (GatewayNameValuePair & { readonly type: string })[]
  readonly queryParams?: readonly (GatewayNameValuePair & { readonly type: string })[]
}

export interface GatewayHeaderModifierFilter {
  readonly set?: readonly GatewayNameValuePair[]
  readonly add?: readonly GatewayNameValuePair[]
  readonly remove?: readonly string[]
}

export interface GatewayRequestRedirectFilter {
  readonly statusCode: number
  readonly scheme?: 'http' | 'https'
  readonly hostname?: string
  readonly port?: number
  readonly path?: { readonly replaceFullPath?: string; readonly replacePrefixMatch?: string }
}

export interface KubeHttpRouteFilter {
  readonly type: string
  readonly requestHeaderModifier?: GatewayHeaderModifierFilter
  readonly requestRedirect?: GatewayRequestRedirectFilter
}

export interface KubeHttpRouteRule {
  readonly matches: readonly KubeHttpRouteMatch[]
  readonly filters?: readonly KubeHttpRouteFilter[]
  readonly backendRefs?: readonly (KubeObjectReference & {
    readonly weight: number
    readonly filters?: readonly KubeHttpRouteFilter[]
  })[]
  /** Durations such as `1m30s`. */
  readonly timeouts?: { readonly request?: string; readonly backendRequest?: string }
}

/** What one controller reports about one parent of a route, or about one ancestor of a policy. */
export interface KubeRouteOrPolicyStatusEntry {
  readonly controllerName: string
  readonly parentRef?: KubeObjectReference
  readonly ancestorRef?: KubeObjectReference
  readonly conditions: readonly KubeStatusCondition[]
}

export interface KubeHttpRoute extends KubeObject {
  readonly spec: {
    readonly parentRefs?: readonly KubeObjectReference[]
    readonly hostnames?: readonly string[]
    readonly rules: readonly KubeHttpRouteRule[]
  }
  readonly status?: { readonly parents?: readonly KubeRouteOrPolicyStatusEntry[] }
}

export interface KubeReferenceGrant extends KubeObject {
  readonly spec?: {
    readonly from: readonly { readonly group: string; readonly kind: string; readonly namespace: string }[]
    readonly to: readonly { readonly group: string; readonly kind: string; readonly name?: string }[]
  }
}

export interface KubeBackendTlsPolicy extends KubeObject {
  readonly spec: {
    readonly targetRefs: readonly KubeObjectReference[]
    readonly validation: {
      readonly hostname: string
      readonly caCertificateRefs?: readonly KubeObjectReference[]
      readonly wellKnownCACertificates?: string
      readonly subjectAltNames?: readonly unknown[]
    }
  }
  readonly status?: { readonly ancestors?: readonly KubeRouteOrPolicyStatusEntry[] }
}

/** True if the reference is to this kind of Kubernetes' core group. */
export function refersToKubeCoreKind(
  reference: KubeObjectReference,
  kind: 'Service' | 'Secret' | 'ConfigMap',
): boolean {
  return reference.group === '' && reference.kind === kind
}
