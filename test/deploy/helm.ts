import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { parseAllDocuments } from 'yaml'
import { findPrograms } from '../clients.ts'
import { requires } from '../prerequisites.ts'
import { DEPLOY_DIRECTORY, getResourceByKind, type KubernetesResource } from './kubernetes.ts'

const [program] = findPrograms('helm')
const env = { KUBECONFIG: '/dev/null', HOME: '/nonexistent' }

export const hasHelm = requires('helm', program !== undefined)

/**
 * Runs a Helm command on the chart, without a cluster. The image has a default.
 * @throws Error with Helm's output
 */
export function runHelm(command: readonly string[], values: object): string {
  const { status, stdout, stderr } = spawnSync(program ?? 'helm', [...command, 'helm/terramirror', '--values', '-'], {
    cwd: DEPLOY_DIRECTORY,
    encoding: 'utf8',
    env,
    input: JSON.stringify({ image: { repository: 'registry.example/terramirror' }, ...values }),
  })
  if (status !== 0) throw new Error(stderr + stdout)
  return stdout
}

/** The objects that `helm install` would apply. */
export function renderChart(values: object, { release = 'terramirror', namespace = 'ci' } = {}): KubernetesResource[] {
  const text = runHelm(['template', '--namespace', namespace, release], values)
  return parseAllDocuments(text).map((document) => document.toJS())
}

/** The text of the mirror's `config.yaml`. */
export function getMirrorConfigText(resources: KubernetesResource[]): string {
  return getResourceByKind(resources, 'ConfigMap').data['config.yaml']
}

/** The pod template of the mirror's Deployment or StatefulSet. */
export function getPodTemplate(resources: KubernetesResource[]): KubernetesResource {
  return resources.find(({ spec, metadata }) => spec?.template && metadata.name !== 'terramirror-gateway').spec.template
}

/** Runs `helm create` in the directory, and returns the path of the new chart. */
export function scaffoldChart(directory: string): string {
  spawnSync(program ?? 'helm', ['create', 'scaffold'], { cwd: directory, env })
  return join(directory, 'scaffold')
}
