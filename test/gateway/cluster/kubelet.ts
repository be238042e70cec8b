import { mkdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { silentLog } from '../../../src/base/log.ts'
import { Reflector } from '../../../src/gateway/kubernetes/reflector.ts'
import type { Resource } from '../../deploy/kubernetes.ts'
import { MAIN } from '../../programs.ts'
import { ask, echo } from '../http.ts'
import { admin, create, OWN_NAMESPACE, object, patch, pathOf, remove } from './api.ts'
import { authority } from './control-plane.ts'
import { Daemon } from './daemon.ts'

/** Stands in for the scheduler and the kubelet. Gateway pods run the real program, and other pods an echo server. */

export const NODE = 'node'
/** The command line of the image. */
export const ENTRYPOINT = [process.execPath, '--max-semi-space-size=2', MAIN] as const
const SERVICE_ACCOUNT = '/run/secrets/kubernetes.io/serviceaccount'

/** The gateway's ready processes, by the address of their pod. The pod of one that exits is deleted. */
export const replicas = new Map<string, Daemon>()

/** Registers the Node and runs its pods. The gateway's service account must exist. */
export async function startKubelet(): Promise<void> {
  const node = object('v1', 'Node', `/${NODE}`)
  await create(node)
  await patch(node, { status: { addresses: [{ type: 'InternalIP', address: '10.244.0.1' }] } })
  await mountServiceAccount()
  const started = new Set<string>()
  const onChange = () => {
    for (const pod of pods.objects?.values() ?? []) {
      if (started.has(pod.metadata.uid)) continue
      started.add(pod.metadata.uid)
      void runPod({ apiVersion: 'v1', kind: 'Pod', ...pod }, `10.244.1.${started.size}`)
    }
  }
  const pods: Reflector = new Reflector({ path: '/api/v1/pods' }, { client: admin, log: silentLog(), onChange })
}

async function mountServiceAccount(): Promise<void> {
  const path = `/api/v1/namespaces/${OWN_NAMESPACE}/serviceaccounts/terramirror-gateway/token`
  const { status } = await admin.send<Resource>({ method: 'POST', path, body: {} })
  mkdirSync(SERVICE_ACCOUNT, { recursive: true })
  const files = { token: status.token, namespace: OWN_NAMESPACE, 'ca.crt': authority.caPem }
  for (const [name, text] of Object.entries(files)) writeFileSync(`${SERVICE_ACCOUNT}/${name}`, text)
}

async function runPod(pod: Resource, ip: string): Promise<void> {
  const { namespace, name, labels } = pod.metadata
  const binding = { metadata: { name }, target: { kind: 'Node', name: NODE } }
  await admin.send({ method: 'POST', path: `${pathOf(pod)}/binding`, body: binding })
  const gateway = namespace === OWN_NAMESPACE ? await startGateway(pod.spec.containers[0], ip) : undefined
  if (gateway === undefined) createServer(echo(labels.app)).listen(3000, ip)
  await patch(pod, {
    status: { phase: 'Running', podIP: ip, podIPs: [{ ip }], conditions: [{ type: 'Ready', status: 'True' }] },
  })
  if (gateway === undefined) return
  replicas.set(ip, gateway)
  await gateway.exited
  replicas.delete(ip)
  await remove(pod)
}

async function startGateway({ args, ports, readinessProbe }: Resource, ip: string): Promise<Daemon> {
  const env = { KUBERNETES_SERVICE_HOST: '127.0.0.1', KUBERNETES_SERVICE_PORT: '6443' }
  const gateway = new Daemon([...ENTRYPOINT, ...args, `--listen-address=${ip}`, '--log-level=debug'], env)
  const { path, port } = readinessProbe.httpGet
  const probe = { address: ip, port: ports.find(({ name }: Resource) => name === port).containerPort, path }
  for (let attempt = 0; attempt < 900 && gateway.child.exitCode === null; attempt++) {
    if ((await ask(probe).catch(() => undefined))?.status === 200) return gateway
    await sleep(100)
  }
  throw new Error(`the gateway did not become ready:\n${gateway.output}`)
}
