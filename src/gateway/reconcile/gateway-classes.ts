import type { KubeClusterSnapshot } from '../kubernetes/cluster.ts'
import type { KubeGateway, KubeGatewayClass } from '../kubernetes/gateway-api.ts'
import { sortKubeObjectsByAge } from '../kubernetes/objects.ts'
import type { KubeWriteRequest } from '../kubernetes/write-queue.ts'
import type { GatewayReconcileInput } from './reconcile-input.ts'
import {
  buildKubeStatusCondition,
  type KubeStatusProblem,
  mergeStatusConditions,
  planKubeStatusWrite,
} from './status.ts'

const TESTED_RELEASES = ['v1.6', 'v1.7']

/**
 * The conformance suite runs the tests of each listed feature. Misdirected requests are detected but not listed,
 * because their test needs HTTP/2. The API requires sorted names.
 */
const SUPPORTED_FEATURES = [
  'BackendTLSPolicy',
  'Gateway',
  'GatewayHTTPListenerIsolation',
  'GatewayPort8080',
  'HTTPRoute',
  'HTTPRoute303RedirectStatusCode',
  'HTTPRoute307RedirectStatusCode',
  'HTTPRoute308RedirectStatusCode',
  'HTTPRouteBackendTimeout',
  'HTTPRouteDestinationPortMatching',
  'HTTPRouteMethodMatching',
  'HTTPRouteNamedRouteRule',
  'HTTPRouteParentRefPort',
  'HTTPRoutePathRedirect',
  'HTTPRoutePortRedirect',
  'HTTPRouteQueryParamMatching',
  'HTTPRouteRequestTimeout',
  'HTTPRouteSchemeRedirect',
  'ReferenceGrant',
].map((name) => ({ name }))

/** For a GatewayClass or Gateway that has a `parametersRef`. */
export const GATEWAY_PARAMETERS_REF_PROBLEM: KubeStatusProblem = {
  reason: 'InvalidParameters',
  message: 'parametersRef is not supported',
}

/** The Gateways whose class this controller has accepted, oldest first. */
export function listManagedGateways(cluster: KubeClusterSnapshot, controllerName: string): KubeGateway[] {
  const accepted = listManagedClasses(cluster, controllerName).filter(({ spec }) => spec.parametersRef === undefined)
  const names = new Set(accepted.map(({ metadata }) => metadata.name))
  return sortKubeObjectsByAge(cluster.gateways.filter(({ spec }) => names.has(spec.gatewayClassName)))
}

/** The writes that update the status of this controller's classes. */
export function planGatewayClassStatusWrites(input: GatewayReconcileInput): KubeWriteRequest[] {
  return listManagedClasses(input.cluster, input.settings.controllerName).flatMap((each) => {
    const desired = [
      buildKubeStatusCondition('Accepted', each.spec.parametersRef && GATEWAY_PARAMETERS_REF_PROBLEM),
      buildKubeStatusCondition('SupportedVersion', findVersionProblem(input.cluster)),
    ]
    const conditions = mergeStatusConditions(input, each, desired, each.status?.conditions)
    return planKubeStatusWrite('gatewayclasses', each, { conditions, supportedFeatures: SUPPORTED_FEATURES })
  })
}

function listManagedClasses(cluster: KubeClusterSnapshot, controllerName: string): KubeGatewayClass[] {
  return cluster.gatewayClasses.filter(({ spec }) => spec.controllerName === controllerName)
}

function findVersionProblem({ bundleVersions }: KubeClusterSnapshot): KubeStatusProblem | undefined {
  const isTested = (version: string) => TESTED_RELEASES.some((release) => version.startsWith(`${release}.`))
  if (bundleVersions.every(isTested)) return undefined
  const found = [...new Set(bundleVersions)].join(', ')
  return {
    reason: 'UnsupportedVersion',
    message: `The CRDs are ${found}. The gateway is tested with ${TESTED_RELEASES.join(' and ')}`,
  }
}
