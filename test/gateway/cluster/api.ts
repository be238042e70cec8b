import { readFileSync } from 'node:fs'
import { expect } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { ApiClient, hasStatus } from '../../../src/gateway/kubernetes/api-client.ts'
import type { Resource } from '../../deploy/kubernetes.ts'
import { sharedData } from '../../shared-data.ts'
import { ADMIN_TOKEN, API_SERVER, authority } from './control-plane.ts'

/** Kubernetes API calls that the tests make as the cluster's administrator. */

export const GATEWAY_API = 'gateway.networking.k8s.io/v1'
export const OWN_NAMESPACE = 'terramirror-gateway'

export const admin = new ApiClient({
  server: API_SERVER,
  namespace: 'default',
  tls: { ca: authority.caPem },
  readToken: async () => ADMIN_TOKEN,
})

/** The objects in a file of the Gateway API project, with its placeholders filled in. */
export function readManifests(file: string): Resource[] {
  const text = readFileSync(sharedData(`gateway/data/${file}.yaml`), 'utf8')
    .replaceAll('{GATEWAY_CLASS_NAME}', 'terramirror')
    .replaceAll('{GATEWAY_CONTROLLER_NAME}', 'terramirror.dev/gateway')
  return parseAllDocuments(text).flatMap((document) => document.toJS() ?? [])
}

/** An object with the key `NAMESPACE/NAME` or `/NAME`. */
export function object(apiVersion: string, kind: string, key: string, fields: object = {}): Resource {
  const [namespace, name] = key.split('/')
  return { apiVersion, kind, metadata: { ...(namespace && { namespace }), name }, ...fields }
}

export function pathOf({ apiVersion, kind, metadata }: Resource, name: string = metadata.name): string {
  const plural = `${kind.toLowerCase().replace(/cy$/, 'cie').replace(/ss$/, 'sse')}s`
  const scope = metadata.namespace ? `/namespaces/${metadata.namespace}` : ''
  return `/${apiVersion === 'v1' ? 'api' : 'apis'}/${apiVersion}${scope}/${plural}${name && `/${name}`}`
}

export function get(resource: Resource): Promise<Resource> {
  return admin.send({ method: 'GET', path: pathOf(resource) })
}

/** All objects of a core kind in a namespace. */
export async function list(kind: string, namespace: string): Promise<Resource[]> {
  const { items } = await get(object('v1', kind, `${namespace}/`))
  return items.map((item: Resource) => ({ apiVersion: 'v1', kind, ...item }))
}

export function patch(resource: Resource, body: object): Promise<Resource> {
  return admin.send({ method: 'PATCH', path: pathOf(resource) + ('status' in body ? '/status' : ''), body })
}

/** Disposing the result deletes the objects. */
export async function create(...resources: Resource[]): Promise<AsyncDisposable> {
  for (const body of resources)
    await admin.send({ method: 'POST', path: `${pathOf(body, '')}?fieldValidation=Strict`, body })
  return { [Symbol.asyncDispose]: () => remove(...resources) }
}

export async function remove(...resources: Resource[]): Promise<void> {
  for (const each of resources) {
    await admin.send({ method: 'DELETE', path: pathOf(each), body: { gracePeriodSeconds: 0 } }).catch((error) => {
      if (!hasStatus(error, 404)) throw error
    })
  }
}

/** A TLS Secret with a new certificate. */
export async function tlsSecret(key: string, names: string[]): Promise<Resource> {
  const issued = await authority.issue(names)
  return object('v1', 'Secret', key, {
    type: 'kubernetes.io/tls',
    stringData: { 'tls.crt': issued.cert, 'tls.key': issued.key },
  })
}

/** The Role and RoleBinding that let the gateway read one Secret. */
export function roleFor({ metadata: { namespace, name } }: Resource): Resource[] {
  const apiGroup = 'rbac.authorization.k8s.io'
  const rules = [{ apiGroups: [''], resources: ['secrets'], resourceNames: [name], verbs: ['list', 'watch'] }]
  const subjects = [{ kind: 'ServiceAccount', name: 'terramirror-gateway', namespace: OWN_NAMESPACE }]
  return [
    object(`${apiGroup}/v1`, 'Role', `${namespace}/${name}`, { rules }),
    object(`${apiGroup}/v1`, 'RoleBinding', `${namespace}/${name}`, {
      roleRef: { apiGroup, kind: 'Role', name },
      subjects,
    }),
  ]
}

/**
 * Waits for a status whose conditions all have the current generation. In `expected`, a condition is `Type: true` or
 * `Type: 'False/Reason'`; `listeners` and `parents` (or ancestors) are complete lists.
 */
export async function expectStatus(resource: Resource, expected: object): Promise<void> {
  const summarize = async () => {
    const { metadata, status } = await get(resource)
    const flatten = ({ conditions = [], ...rest }: Resource) => {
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
  await expect.poll(summarize, { message: pathOf(resource) }).toMatchObject(expected)
}

/** The address of a Gateway, once it is programmed. */
export async function addressOf(gateway: Resource): Promise<string> {
  await expectStatus(gateway, { Programmed: true, addresses: [{ type: 'IPAddress' }] })
  return (await get(gateway)).status.addresses[0].value
}
