import { type ChildProcess, execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { computeMedianAndRange } from '../../bench/rounds.ts'
import { spawnMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { fetchRoutingOutcome, type GatewayTestRequest } from '../http.ts'
import { createResources, expectResourceStatus, GATEWAY_API_VERSION, kubeObject, patchResource } from './api.ts'
import { BackgroundProcess } from './background-process.ts'
import { clusterCa } from './control-plane.ts'
import {
  buildMirrorEndpointSlice,
  expectOutcomeOnAllReplicas,
  installCrds,
  installGateway,
  installMirror,
  MIRROR_ADDRESS,
  MIRROR_HOST,
  SERVICE_DISCOVERY_PATH,
} from './installation.ts'
import { gatewayReplicas } from './kubelet.ts'

/**
 * `npm run bench:gateway` prints the figures of docs/internals/gateway.md with their targets. It needs curl and an idle
 * machine.
 */

const TRAEFIK_PORT = 9443

test('setup installs the gateway and the CRDs', async () => {
  await installGateway()
  await installCrds()
})

test("measures the gateway's CPU time for proxying 1 GB", async () => {
  await using origin = await startOrigin()
  await origin.publish({ provider: 'acme/large', version: '1.0.0', platforms: ['linux_amd64'], archiveBytes: 100e6 })
  const installed = await installMirror(origin)
  await using mirror = installed.mirror
  await using _ = await installPlainMirror(origin, installed.viaGateway)
  await using traefik = await startTraefik(mirror.caPem)
  writeFileSync('/run/trusted.pem', [mirror.caPem, installed.viaGateway.ca, clusterCa.caPem].join('\n'))
  const curl = `-sSf --http1.1 --cacert /run/trusted.pem --resolve terramirror:8443:${MIRROR_ADDRESS} -o /dev/null --noproxy *`
  const measure = async (host: string, processes: ChildProcess[], ...options: string[]) => {
    const before = cpuTimeMs(processes)
    const url = `https://${host}${mirror.archivePath('acme/large', '1.0.0', 'linux_amd64')}`
    for (let count = 0; count < 10; count++) await promisify(execFile)('curl', [...curl.split(' '), ...options, url])
    return cpuTimeMs(processes) - before
  }
  const gateways = [...gatewayReplicas.values()].map(({ child }) => child)
  const rounds = []
  for (let round = 0; round <= 5; round++) {
    const alone = await measure('terramirror:8443', [mirror.child])
    const tls = await measure(MIRROR_HOST, gateways)
    const plain = await measure(MIRROR_HOST, gateways, '-H', 'backend: plain')
    const peer = await measure(`localhost:${TRAEFIK_PORT}`, [traefik.child])
    // The first round fills the cache and warms up the compiler.
    if (round > 0) rounds.push({ alone, tls: tls / alone, plain: plain / alone, peer: peer / alone })
  }
  report(
    'mirror alone, ms',
    rounds.map(({ alone }) => alone),
  )
  report(
    'ratio with BackendTLSPolicy (target: at most 1.3)',
    rounds.map(({ tls }) => tls),
  )
  report(
    'ratio without it (target: at most 1.3)',
    rounds.map(({ plain }) => plain),
  )
  report(
    'ratio of Traefik, with TLS on both sides',
    rounds.map(({ peer }) => peer),
  )
})

test('measures the time and memory to reconcile 1,000 routes', async () => {
  const listeners = [{ name: 'http', port: 80, protocol: 'HTTP' }]
  const gateway = kubeObject(GATEWAY_API_VERSION, 'Gateway', 'ci/many', {
    spec: { gatewayClassName: 'terramirror', listeners },
  })
  const routes = Array.from({ length: 1000 }, (_, index) => {
    const rules = [{ matches: [{ path: { value: `/${index}` } }], backendRefs: [{ name: 'many', port: 80 }] }]
    return kubeObject(GATEWAY_API_VERSION, 'HTTPRoute', `ci/route-${index}`, {
      spec: { parentRefs: [{ name: 'many' }], rules },
    })
  })
  await createResources(kubeObject('v1', 'Service', 'ci/many', { spec: { ports: [{ port: 80 }] } }), ...routes, gateway)
  for (const route of routes) await expectResourceStatus(route, { parents: [{ Accepted: true, ResolvedRefs: true }] })

  const [replica] = [...gatewayReplicas.values()] as [BackgroundProcess]
  const durations = () => [...replica.output.matchAll(/"ms":(\d+),"msg":"reconciled"/g)].map(([, ms]) => Number(ms))
  const residentMb = []
  replica.output = ''
  for (let change = 0; change < 200; change++) {
    const before = durations().length
    await patchResource(routes[change], { metadata: { labels: { changed: 'yes' } } })
    await expect.poll(() => durations().length).toBeGreaterThan(before)
    residentMb.push(
      Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${replica.child.pid}/status`, 'utf8'))?.[1]) / 1024,
    )
  }
  report('round, ms (target: under 100)', durations())
  report('memory in the first 100 rounds, MiB', residentMb.slice(0, 100))
  report('memory in the next 100 rounds, MiB', residentMb.slice(100))
})

/** A second mirror, without TLS, for requests with the header `backend: plain`. */
async function installPlainMirror(origin: TestOrigin, gatewayRequest: GatewayTestRequest): Promise<AsyncDisposable> {
  const port = 8080
  const mirror = await spawnMirror({
    origin,
    config: { listen: { host: MIRROR_ADDRESS, port, tls: 'off' }, admin: 'off' },
  })
  const matches = [
    { path: { value: '/providers' }, headers: [{ name: 'backend', value: 'plain' }] },
    { path: { value: '/healthz' } },
  ]
  const spec = { parentRefs: [{ name: 'terramirror' }], rules: [{ matches, backendRefs: [{ name: 'plain', port }] }] }
  const service = kubeObject('v1', 'Service', 'ci/plain', { spec: { ports: [{ port }] } })
  await createResources(
    service,
    buildMirrorEndpointSlice('plain', { port }),
    kubeObject(GATEWAY_API_VERSION, 'HTTPRoute', 'ci/plain', { spec }),
  )
  await expectOutcomeOnAllReplicas({ ...gatewayRequest, path: '/healthz' }, 200)
  return mirror
}

/** The peer: it also decrypts and encrypts what the mirror sends. */
async function startTraefik(mirrorCa: string | undefined): Promise<BackgroundProcess> {
  const { cert, key } = await clusterCa.issue(['localhost'])
  const loadBalancer = { servers: [{ url: `https://${MIRROR_ADDRESS}:8443` }], serversTransport: 'mirror' }
  const http = {
    routers: { mirror: { rule: 'PathPrefix(`/`)', service: 'mirror', tls: {} } },
    services: { mirror: { loadBalancer } },
    serversTransports: { mirror: { serverName: 'terramirror', rootCAs: [mirrorCa] } },
  }
  writeFileSync('/run/peer.yaml', JSON.stringify({ http, tls: { certificates: [{ certFile: cert, keyFile: key }] } }))
  const flags = ['--providers.file.filename=/run/peer.yaml', `--entrypoints.https.address=127.0.0.1:${TRAEFIK_PORT}`]
  const traefik = new BackgroundProcess(['traefik', ...flags, '--global.checknewversion=false'])
  const request = {
    address: '127.0.0.1',
    port: TRAEFIK_PORT,
    host: 'localhost',
    ca: clusterCa.caPem,
    path: SERVICE_DISCOVERY_PATH,
  }
  await expect.poll(() => fetchRoutingOutcome(request).catch(() => traefik.output)).toBe(200)
  return traefik
}

/** User and system time of all threads. */
function cpuTimeMs(processes: ChildProcess[]): number {
  const ticks = processes.flatMap(({ pid }) =>
    readFileSync(`/proc/${pid}/stat`, 'utf8')
      .replace(/^.*\) /, '')
      .split(' ')
      .slice(11, 13),
  )
  return 10 * ticks.reduce((sum, each) => sum + Number(each), 0)
}

function report(what: string, numbers: number[]): void {
  console.log(what, computeMedianAndRange(numbers.map((each) => Number(each.toFixed(2)))))
}
