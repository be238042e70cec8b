import { mkdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { silentLog } from '../../../src/base/log.ts'
import { KubeReflector } from '../../../src/gateway/kubernetes/reflector.ts'
import type { KubernetesResource } from '../../deploy/kubernetes.ts'
import { PROGRAM_ENTRY_POINT } from '../../programs.ts'
import { createEchoHandler, fetchFullResponse } from '../http.ts'
import {
  createResources,
  deleteResources,
  GATEWAY_NAMESPACE,
  getResourcePath,
  kubeAdminClient,
  kubeObject,
  patchResource,
} from './api.ts'
import { BackgroundProcess } from './background-process.ts'
import { clusterCa } from './control-plane.ts'

/** Stands in for the scheduler and the kubelet. Gateway pods run the real program, and other pods an echo server. */

export const KUBE_NODE_NAME = 'node'
/** The command line of the image. */
export const IMAGE_ENTRYPOINT = [process.execPath, '--max-semi-space-size=2', PROGRAM_ENTRY_POINT] as const
const SERVICE_ACCOUNT = '/run/secrets/kubernetes.io/serviceaccount'

/** The gateway's ready processes, by the address of their pod. The pod of one that exits is deleted. */
export const gatewayReplicas = new Map<string, BackgroundProcess>()

/** Registers the Node and runs its pods. The gateway's service account must exist. */
export async function startFakeKubelet(): Promise<void> {
  const node = kubeObject('v1', 'Node', `/${KUBE_NODE_NAME}`)
  await createResources(node)
  await patchResource(node, { status: { addresses: [{ type: 'InternalIP', address: '10.244.0.1' }] } })
  await mountServiceAccount()
  const started = new Set<string>()
  const onChange = () => {
    for (const pod of pods.objects?.values() ?? []) {
      if (started.has(pod.metadata.uid)) continue
      started.add(pod.metadata.uid)
      void runPod({ apiVersion: 'v1', kind: 'Pod', ...pod }, `10.244.1.${started.size}`)
    }
  }
  const pods: KubeReflector = new KubeReflector(
    { path: '/api/v1/pods' },
    { client: kubeAdminClient, log: silentLog(), onChange },
  )
}

async function mountServiceAccount(): Promise<void> {
  const path = `/api/v1/namespaces/${GATEWAY_NAMESPACE}/serviceaccounts/terramirror-gateway/token`
  const { status } = await kubeAdminClient.send<KubernetesResource>({ method: 'POST', path, body: {} })
  mkdirSync(SERVICE_ACCOUNT, { recursive: true })
  const files = { token: status.token, namespace: GATEWAY_NAMESPACE, 'ca.crt': clusterCa.caPem }
  for (const [name, text] of Object.entries(files)) writeFileSync(`${SERVICE_ACCOUNT}/${name}`, text)
}

async function runPod(pod: KubernetesResource, ip: string): Promise<void> {
  const { namespace, name, labels } = pod.metadata
  const binding = { metadata: { name }, target: { kind: 'Node', name: KUBE_NODE_NAME } }
  await kubeAdminClient.send({ method: 'POST', path: `${getResourcePath(pod)}/binding`, body: binding })
  const gateway = namespace === GATEWAY_NAMESPACE ? await startGateway(pod.spec.containers[0], ip) : undefined
  if (gateway === undefined) createServer(createEchoHandler(labels.app)).listen(3000, ip)
  await patchResource(pod, {
    status: { phase: 'Running', podIP: ip, podIPs: [{ ip }], conditions: [{ type: 'Ready', status: 'True' }] },
  })
  if (gateway === undefined) return
  gatewayReplicas.set(ip, gateway)
  await gateway.exited
  gatewayReplicas.delete(ip)
  await deleteResources(pod)
}

async function startGateway(
  { args, ports, readinessProbe }: KubernetesResource,
  ip: string,
): Promise<BackgroundProcess> {
  const env = { KUBERNETES_SERVICE_HOST: '127.0.0.1', KUBERNETES_SERVICE_PORT: '6443' }
  const gateway = new BackgroundProcess(
    [...IMAGE_ENTRYPOINT, ...args, `--listen-address=${ip}`, '--log-level=debug'],
    env,
  )
  const { path, port } = readinessProbe.httpGet
  const probe = { address: ip, port: ports.find(({ name }: KubernetesResource) => name === port).containerPort, path }
  for (let attempt = 0; attempt < 900 && gateway.child.exitCode === null; attempt++) {
    if ((await fetchFullResponse(probe).catch(() => undefined))?.status === 200) return gateway
    await sleep(100)
  }
  throw new Error(`the gateway did not become ready:\n${gateway.output}`)
}
