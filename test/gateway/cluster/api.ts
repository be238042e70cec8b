import { readFileSync } from 'node:fs'
import { expect } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { isKubeErrorWithStatus, KubeApiClient } from '../../../src/gateway/kubernetes/api-client.ts'
import type { KubernetesResource } from '../../deploy/kubernetes.ts'
import { sharedData } from '../../shared-data.ts'
import { clusterCa, KUBE_ADMIN_TOKEN, KUBE_API_SERVER_URL } from './control-plane.ts'

/** Kubernetes API calls that the tests make as the cluster's administrator. */

export const GATEWAY_API_VERSION = 'gateway.networking.k8s.io/v1'
export const GATEWAY_NAMESPACE = 'terramirror-gateway'

export const kubeAdminClient = new KubeApiClient({
  server: KUBE_API_SERVER_URL,
  namespace: 'default',
  tls: { ca: clusterCa.caPem },
  readToken: async () => KUBE_ADMIN_TOKEN,
})

/** The objects in a file of the Gateway API project, with its placeholders filled in. */
export function readManifests(file: string): KubernetesResource[] {
  const text = readFileSync(sharedData(`gateway/data/${file}.yaml`), 'utf8')
    .replaceAll('{GATEWAY_CLASS_NAME}', 'terramirror')
    .replaceAll('{GATEWAY_CONTROLLER_NAME}', 'terramirror.dev/gateway')
  return parseAllDocuments(text).flatMap((document) => document.toJS() ?? [])
}

/** An object with the key `NAMESPACE/NAME` or `/NAME`. */
export function kubeObject(apiVersion: string, kind: string, key: string, fields: object = {}): KubernetesResource {
  const [namespace, name] = key.split('/')
  return { apiVersion, kind, metadata: { ...(namespace && { namespace }), name }, ...fields }
}

export function getResourcePath(
  { apiVersion, kind, metadata }: KubernetesResource,
  name: string = metadata.name,
): string {
  const plural = `${kind.toLowerCase().replace(/cy$/, 'cie').replace(/ss$/, 'sse')}s`
  const scope = metadata.namespace ? `/namespaces/${metadata.namespace}` : ''
  return `/${apiVersion === 'v1' ? 'api' : 'apis'}/${apiVersion}${scope}/${plural}${name && `/${name}`}`
}

export function getResource(resource: KubernetesResource): Promise<KubernetesResource> {
  return kubeAdminClient.send({ method: 'GET', path: getResourcePath(resource) })
}

/** All objects of a core kind in a namespace. */
export async function listResources(kind: string, namespace: string): Promise<KubernetesResource[]> {
  const { items } = await getResource(kubeObject('v1', kind, `${namespace}/`))
  return items.map((item: KubernetesResource) => ({ apiVersion: 'v1', kind, ...item }))
}

export function patchResource(resource: KubernetesResource, body: object): Promise<KubernetesResource> {
  return kubeAdminClient.send({
    method: 'PATCH',
    path: getResourcePath(resource) + ('status' in body ? '/status' : ''),
    body,
  })
}

/** Disposing the result deletes the objects. */
export async function createResources(...resources: KubernetesResource[]): Promise<AsyncDisposable> {
  for (const body of resources)
    await kubeAdminClient.send({ method: 'POST', path: `${getResourcePath(body, '')}?fieldValidation=Strict`, body })
  return { [Symbol.asyncDispose]: () => deleteResources(...resources) }
}

export async function deleteResources(...resources: KubernetesResource[]): Promise<void> {
  for (const each of resources) {
    await kubeAdminClient
      .send({ method: 'DELETE', path: getResourcePath(each), body: { gracePeriodSeconds: 0 } })
      .catch((error) => {
        if (!isKubeErrorWithStatus(error, 404)) throw error
      })
  }
}

/** A TLS Secret with a new certificate. */
export async function buildTlsSecret(key: string, names: string[]): Promise<KubernetesResource> {
  const issued = await clusterCa.issue(names)
  return kubeObject('v1', 'Secret', key, {
    type: 'kubernetes.io/tls',
    stringData: { 'tls.crt': issued.cert, 'tls.key': issued.key },
  })
}

/** The Role and RoleBinding that let the gateway read one Secret. */
export function buildSecretReaderRole({ metadata: { namespace, name } }: KubernetesResource): KubernetesResource[] {
  const apiGroup = 'rbac.authorization.k8s.io'
  const rules = [{ apiGroups: [''], resources: ['secrets'], resourceNames: [name], verbs: ['list', 'watch'] }]
  const subjects = [{ kind: 'ServiceAccount', name: 'terramirror-gateway', namespace: GATEWAY_NAMESPACE }]
  return [
    kubeObject(`${apiGroup}/v1`, 'Role', `${namespace}/${name}`, { rules }),
    kubeObject(`${apiGroup}/v1`, 'RoleBinding', `${namespace}/${name}`, {
      roleRef: { apiGroup, kind: 'Role', name },
      subjects,
    }),
  ]
}

/**
 * Waits for a status whose conditions all have the current generation. In `expected`, a condition is `Type: true` or
 * `Type: 'False/Reason'`; `listeners` and `parents` (or ancestors) are complete lists.
 */
export async function expectResourceStatus(resource: KubernetesResource, expected: object): Promise<void> {
  const summarize = async () => {
    const { metadata, status } = await getResource(resource)
    const flatten = ({ conditions = [], ...rest }: KubernetesResource) => {
      for (const { type, status, reason, observedGeneration } of conditions) {
        expect(observedGeneration, `generation of ${type}`).toBe(metadata.generation)
        rest[type] = (status === 'True' && reason === type) || `${status}/${reason}`
      }
      return rest
    }
    return {
      ...flatten(status),
      listeners: status.listeners?.map(flatten),
      parents: (status.parents ?? status.ancestors)?.map(flatten),
    }
  }
  await expect.poll(summarize, { message: getResourcePath(resource) }).toMatchObject(expected)
}

/** The address of a Gateway, once it is programmed. */
export async function waitForGatewayAddress(gateway: KubernetesResource): Promise<string> {
  await expectResourceStatus(gateway, { Programmed: true, addresses: [{ type: 'IPAddress' }] })
  return (await getResource(gateway)).status.addresses[0].value
}
