/** The fields of built-in Kubernetes objects that the gateway reads, validated and defaulted by the API server. */

export type KubeStringMap = Readonly<Record<string, string>>

export interface KubeObject {
  readonly metadata: {
    readonly name: string
    readonly namespace?: string
    readonly uid: string
    readonly resourceVersion: string
    readonly generation?: number
    readonly creationTimestamp: string
    readonly deletionTimestamp?: string
    readonly labels?: KubeStringMap
    readonly annotations?: KubeStringMap
  }
}

export interface KubeStatusCondition {
  readonly type: string
  readonly status: 'True' | 'False' | 'Unknown'
  readonly reason: string
  readonly message: string
  readonly observedGeneration?: number | undefined
  readonly lastTransitionTime?: string
}

export interface LabelSelector {
  readonly matchLabels?: KubeStringMap
  readonly matchExpressions?: readonly {
    readonly key: string
    readonly operator: string
    readonly values?: readonly string[]
  }[]
}

export interface KubeServicePort {
  readonly name?: string
  readonly port: number
  readonly protocol: string
  readonly appProtocol?: string
  readonly targetPort: number | string
}

export interface KubeService extends KubeObject {
  readonly spec: {
    readonly type: string
    readonly clusterIPs?: readonly string[]
    readonly selector?: KubeStringMap
    readonly ports?: readonly KubeServicePort[]
  }
  readonly status?: {
    readonly loadBalancer?: { readonly ingress?: readonly { readonly ip?: string; readonly hostname?: string }[] }
  }
}

export interface KubeEndpointSlice extends KubeObject {
  readonly addressType: string
  readonly ports?: readonly { readonly name?: string; readonly port?: number }[] | null
  readonly endpoints?:
    | readonly { readonly addresses: readonly string[]; readonly conditions?: { readonly ready?: boolean } }[]
    | null
}

/** A Secret's values are in base64. */
export interface SecretOrConfigMap extends KubeObject {
  readonly type?: string
  readonly data?: KubeStringMap
}

export interface CustomResourceDefinition extends KubeObject {
  readonly spec: { readonly versions: readonly { readonly name: string; readonly served: boolean }[] }
  readonly status?: { readonly conditions?: readonly KubeStatusCondition[] | null }
}

/** `NAMESPACE/NAME`, or `/NAME` for an object without a namespace. */
export function getNamespacedName({ metadata }: KubeObject): string {
  return `${metadata.namespace ?? ''}/${metadata.name}`
}

/** Sorts in the order in which the Gateway API settles conflicts: by age, then by namespace and name. */
export function sortKubeObjectsByAge<T extends KubeObject>(objects: readonly T[]): T[] {
  return objects
    .map((object) => ({ object, rank: `${object.metadata.creationTimestamp} ${getNamespacedName(object)}` }))
    .sort((a, b) => (a.rank < b.rank ? -1 : 1))
    .map(({ object }) => object)
}

/** The decoded value of a Secret's key. Empty if the key is missing. */
export function decodeKubeSecretValue(secret: SecretOrConfigMap, key: string): string {
  return Buffer.from(secret.data?.[key] ?? '', 'base64').toString()
}

/** True if the labels satisfy every part of the selector. An unknown operator matches nothing. */
export function matchesLabelSelector(
  { matchLabels = {}, matchExpressions = [] }: LabelSelector,
  labels: KubeStringMap,
): boolean {
  if (Object.entries(matchLabels).some(([key, value]) => labels[key] !== value)) return false
  return matchExpressions.every(({ key, operator, values = [] }) => {
    const exists = Object.hasOwn(labels, key)
    const isIn = values.some((value) => value === labels[key])
    return { In: isIn, NotIn: !isIn, Exists: exists, DoesNotExist: !exists }[operator] === true
  })
}
