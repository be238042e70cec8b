import { execFileSync } from 'node:child_process'
import { generateKeyPairSync, randomUUID } from 'node:crypto'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { Agent, request } from 'undici'
import type { KubernetesResource } from '../../deploy/kubernetes.ts'
import { createTestCa } from '../../fixtures/tls-fixture.ts'
import { BackgroundProcess } from './background-process.ts'

if (process.env.ISOLATED_CLUSTER === undefined || Object.keys(networkInterfaces()).join() !== 'lo') {
  throw new Error('kube-proxy changes the firewall, so this must run in its own network: npm run test:cluster')
}

const DIRECTORY = '/run/cluster'
const CONTROLLERS = ['endpointslice', 'deployment', 'replicaset'].map((name) => `${name}-controller`)
export const KUBECONFIG = `${DIRECTORY}/kubeconfig`
export const KUBE_API_SERVER_URL = 'https://127.0.0.1:6443'
export const KUBE_ADMIN_TOKEN = randomUUID()
/** Issues the certificate of the API server, and those in the tests' Secrets. */
export const clusterCa = await createTestCa()

let etcd: BackgroundProcess
let apiServer: BackgroundProcess

/** Starts etcd and the API server, with an audit log of what service accounts do. */
export async function startControlPlane(): Promise<void> {
  const { cert, key } = await clusterCa.issue(['127.0.0.1'])
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const files = {
    'ca.crt': clusterCa.caPem,
    'api.crt': cert,
    'api.key': key,
    'accounts.key': privateKey.export({ type: 'sec1', format: 'pem' }),
    'tokens.csv': `${KUBE_ADMIN_TOKEN},admin,admin,system:masters`,
    'audit.json': JSON.stringify({
      apiVersion: 'audit.k8s.io/v1',
      kind: 'Policy',
      omitStages: ['RequestReceived'],
      rules: [{ level: 'Metadata', userGroups: ['system:serviceaccounts'] }],
    }),
    kubeconfig: JSON.stringify({
      apiVersion: 'v1',
      kind: 'Config',
      'current-context': 'test',
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'admin' } }],
      clusters: [{ name: 'test', cluster: { server: KUBE_API_SERVER_URL, 'certificate-authority': 'ca.crt' } }],
      users: [{ name: 'admin', user: { token: KUBE_ADMIN_TOKEN } }],
    }),
  }
  mkdirSync(DIRECTORY)
  for (const [name, text] of Object.entries(files)) writeFileSync(`${DIRECTORY}/${name}`, text)
  startEtcd()
  await startApiServer()
}

/** Starts the controller manager, which creates Pods, and kube-proxy, which routes Services. The Node must exist. */
export function startKubeControllers(node: string): void {
  const common = [`--kubeconfig=${KUBECONFIG}`, '--kube-api-qps=500', '--kube-api-burst=500']
  new BackgroundProcess([
    'kube-controller-manager',
    ...common,
    '--secure-port=0',
    '--leader-elect=false',
    `--controllers=${CONTROLLERS}`,
  ])
  new BackgroundProcess([
    ...['kube-proxy', ...common, '--proxy-mode=nftables', `--hostname-override=${node}`, '--oom-score-adj=0'],
    // Zero leaves the kernel's settings alone.
    ...['max-per-core=0', 'tcp-timeout-established=0s', 'tcp-timeout-close-wait=0s'].map(
      (each) => `--conntrack-${each}`,
    ),
  ])
}

/** Resolves when it is ready. */
export async function startApiServer(): Promise<void> {
  const flags = {
    'etcd-servers': 'http://127.0.0.1:2379',
    'bind-address': '127.0.0.1',
    'advertise-address': '10.244.0.1',
    'tls-cert-file': `${DIRECTORY}/api.crt`,
    'tls-private-key-file': `${DIRECTORY}/api.key`,
    'token-auth-file': `${DIRECTORY}/tokens.csv`,
    'service-account-issuer': KUBE_API_SERVER_URL,
    'service-account-key-file': `${DIRECTORY}/accounts.key`,
    'service-account-signing-key-file': `${DIRECTORY}/accounts.key`,
    'service-cluster-ip-range': '10.96.0.0/16',
    'authorization-mode': 'RBAC',
    'endpoint-reconciler-type': 'none',
    'disable-admission-plugins': 'ServiceAccount',
    'audit-policy-file': `${DIRECTORY}/audit.json`,
    'audit-log-path': `${DIRECTORY}/audit.log`,
  }
  apiServer = new BackgroundProcess([
    'kube-apiserver',
    ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
  ])
  const options = {
    dispatcher: new Agent({ connect: { ca: clusterCa.caPem } }),
    headers: { authorization: `Bearer ${KUBE_ADMIN_TOKEN}` },
  }
  for (let attempt = 0; attempt < 1000 && apiServer.child.exitCode === null; attempt++) {
    const response = await request(`${KUBE_API_SERVER_URL}/readyz`, options).catch(() => undefined)
    if ((await response?.body.text()) === 'ok') return
    await sleep(200)
  }
  throw new Error(`the API server did not start:\n${apiServer.output.slice(-3000)}\n${etcd.output.slice(-1000)}`)
}

export function killApiServer(): Promise<void> {
  return apiServer.stop()
}

/** Returns a function that restores the snapshot and restarts the API server. */
export function snapshotEtcd(): () => Promise<void> {
  const snapshot = (...args: string[]) =>
    execFileSync('etcdctl', ['snapshot', ...args], { stdio: 'pipe', env: { PATH: process.env.PATH } })
  snapshot('save', `${DIRECTORY}/backup`)
  return async () => {
    await killApiServer()
    await etcd.stop()
    rmSync(`${DIRECTORY}/etcd`, { recursive: true })
    snapshot('restore', `${DIRECTORY}/backup`, `--data-dir=${DIRECTORY}/etcd`)
    startEtcd()
    await startApiServer()
  }
}

/** Every request of the gateway so far. */
export function readKubeAuditEvents(): KubernetesResource[] {
  return readFileSync(`${DIRECTORY}/audit.log`, 'utf8')
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line))
}

function startEtcd(): void {
  etcd = new BackgroundProcess(['etcd', `--data-dir=${DIRECTORY}/etcd`, '--logger=zap'], {
    ETCD_UNSUPPORTED_ARCH: 'arm64',
  })
}
