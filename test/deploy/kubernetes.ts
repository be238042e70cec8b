import { spawnSync } from 'node:child_process'
import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { loadConfig } from '../../src/config/load.ts'
import { requires } from '../prerequisites.ts'
import { BASE_ENV } from '../programs.ts'

export const DEPLOY_DIRECTORY = fileURLToPath(new URL('../../deploy', import.meta.url))

// biome-ignore lint/suspicious/noExplicitAny: the schemas validate its shape
export type KubernetesResource = any

// Nothing here may reach a cluster.
const env = { ...BASE_ENV, KUBECONFIG: '/dev/null' }
const { stdout: version = '' } = spawnSync('kubectl', ['version', '--client'], { encoding: 'utf8', env })
/** kubectl 1.21 includes Kustomize 4. The earlier version does not support the current syntax of `patches`. */
export const hasKustomize = requires(
  'kubectl 1.21 or newer',
  Number(/Kustomize Version: v(\d+)/.exec(version ?? '')?.[1] ?? 0) >= 4,
)

/**
 * The objects that `kubectl apply -k` would apply.
 * @throws Error with kubectl's error output
 */
export function renderKustomization(directory: string): KubernetesResource[] {
  const { status, stdout, stderr } = spawnSync('kubectl', ['kustomize', directory], {
    cwd: DEPLOY_DIRECTORY,
    encoding: 'utf8',
    env,
  })
  if (status !== 0 || stderr !== '') throw new Error(`kubectl kustomize ${directory}: ${stderr}`)
  return parseAllDocuments(stdout).map((document) => document.toJS())
}

/** The only object of this kind. */
export function getResourceByKind(resources: KubernetesResource[], kind: string): KubernetesResource {
  const found = resources.filter((resource) => resource.kind === kind)
  expect(found, kind).toHaveLength(1)
  return found[0]
}

/** Reads a configuration as a mirror with these variables would. */
export async function loadConfigText(text: string, env: NodeJS.ProcessEnv = {}) {
  await using directory = await mkdtempDisposable(join(tmpdir(), 'test-deploy-'))
  await writeFile(join(directory.path, 'config.yaml'), text)
  return await loadConfig({ set: [], cwd: directory.path, env })
}

/** The modules with the schemas from the Kubernetes OpenAPI document, and for the Prometheus Operator's resources. */
const SCHEMAS: Readonly<Record<string, string>> = {
  'v1 ConfigMap': 'kubernetes-models/v1/ConfigMap',
  'v1 PersistentVolumeClaim': 'kubernetes-models/v1/PersistentVolumeClaim',
  'v1 Secret': 'kubernetes-models/v1/Secret',
  'v1 Service': 'kubernetes-models/v1/Service',
  'v1 ServiceAccount': 'kubernetes-models/v1/ServiceAccount',
  'apps/v1 Deployment': 'kubernetes-models/apps/v1/Deployment',
  'apps/v1 StatefulSet': 'kubernetes-models/apps/v1/StatefulSet',
  'batch/v1 Job': 'kubernetes-models/batch/v1/Job',
  'autoscaling/v2 HorizontalPodAutoscaler': 'kubernetes-models/autoscaling/v2/HorizontalPodAutoscaler',
  'networking.k8s.io/v1 Ingress': 'kubernetes-models/networking.k8s.io/v1/Ingress',
  'policy/v1 PodDisruptionBudget': 'kubernetes-models/policy/v1/PodDisruptionBudget',
  'monitoring.coreos.com/v1 ServiceMonitor':
    '@kubernetes-models/prometheus-operator/monitoring.coreos.com/v1/ServiceMonitor',
}

type Model = { readonly prototype: { validate(this: unknown): void } }

/** Validates an object against its schema, and also reports unknown fields. */
export async function findSchemaViolations(resource: KubernetesResource): Promise<string[]> {
  const { apiVersion, kind } = resource
  const path = SCHEMAS[`${apiVersion} ${kind}`]
  if (path === undefined) return [`there is no schema for ${apiVersion} ${kind}`]
  const { [kind]: model } = (await import(path)) as Record<string, Model>
  if (model === undefined) return [`${path} has no ${kind}`]
  const watched = watchReads(resource)
  try {
    model.prototype.validate.call(watched.value)
  } catch (error) {
    return [String(error)]
  }
  return watched.unread().map((field) => `${field}: unknown field`)
}

/**
 * The schemas allow unknown fields, so a typo would pass. This detects such fields, because the validator never reads
 * them. If the validator lists all keys of an object, the object is a map and every key counts as known.
 */
function watchReads(root: object): { value: unknown; unread(): string[] } {
  const read = new Set<string>()
  const all: string[] = []
  const wrap = (value: unknown, path: string): unknown => {
    if (typeof value !== 'object' || value === null) return value
    const children = new Map<string, unknown>()
    for (const [key, child] of Object.entries(value)) {
      if (!Array.isArray(value)) all.push(`${path}/${key}`)
      children.set(key, wrap(child, `${path}/${key}`))
    }
    return new Proxy(value, {
      get(target, key) {
        read.add(`${path}/${String(key)}`)
        return typeof key === 'string' && children.has(key) ? children.get(key) : Reflect.get(target, key)
      },
      ownKeys(target) {
        for (const key of children.keys()) read.add(`${path}/${key}`)
        return Reflect.ownKeys(target)
      },
    })
  }
  const value = wrap(root, '')
  return { value, unread: () => all.filter((field) => !read.has(field)) }
}
