import { hash, X509Certificate } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import { afterAll, expect, test } from 'vitest'
import type { Resource } from '../../deploy/kubernetes.ts'
import type { SpawnedMirror } from '../../fixtures/mirror-fixture.ts'
import { HOST, hashesIn, requireWidget } from '../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { CURRENT_PLATFORM, createWorkspace, hostConfig, networkMirrorConfig } from '../../fixtures/terraform-cli.ts'
import { ask, digestOf, open, outcomeOf, type Question } from '../http.ts'
import {
  create,
  expectStatus,
  GATEWAY_API,
  get,
  object,
  patch,
  readManifests,
  remove,
  roleFor,
  tlsSecret,
} from './api.ts'
import { authority, KUBECONFIG } from './control-plane.ts'
import { Daemon } from './daemon.ts'
import {
  atEachReplica,
  DISCOVERY,
  expectEverywhere,
  installMirror,
  MIRROR_HOST,
  resolveMirrorTo,
  shipped,
} from './installation.ts'
import { replicas } from './kubelet.ts'
import { ACCEPTED } from './replay.ts'

const BASE = `https://${MIRROR_HOST}/`
const SECRET_LISTENER = { ...shipped('Gateway').spec.listeners[0], tls: { certificateRefs: [{ name: 'mirror-tls' }] } }

const TOKEN = `tmr_${'a'.repeat(43)}`
const CONFIG = {
  publicUrl: BASE,
  policies: { all: { providers: {} } },
  auth: { anonymous: 'all', tokens: { ci: { sha256: hash('sha256', TOKEN), inPath: true, policy: 'all' } } },
}

let origin: TestOrigin
let large: { path: string; digest: string }
let mirror: SpawnedMirror
let viaGateway: Question & { ca: string }

/** The shipped manifests with a real mirror and a real client. Each test builds on the one before. */
export function testMirrorRoute(): void {
  afterAll(async () => {
    await mirror?.[Symbol.asyncDispose]()
    await origin?.[Symbol.asyncDispose]()
  })

  test('terraform init works with a generated certificate, whose CA both replicas share', async () => {
    origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await origin.publish({ provider: 'acme/large', version: '1.0.0', platforms: ['linux_amd64'], archiveBytes: 80e6 })
    ;({ mirror, viaGateway } = await installMirror(origin, CONFIG))
    large = await findLargeArchive()
    await expectInit()
    await expectInit(hostConfig(HOST, { 'providers.v1': `${BASE}v1/providers/${HOST}/` }))
  })

  test('the gateway forwards only the public paths to the mirror', () => expectOnlyPublicPaths(viaGateway))

  test('terraform init works with a token in the path, which exposes no further paths', async () => {
    await expectInit(hostConfig(HOST, { 'providers.v1': `${BASE}t/${TOKEN}/v1/providers/${HOST}/` }))
    for (const path of [`/t/${TOKEN}/metrics`, '/t/unknown/metrics', '/t/unknown/']) {
      expect((await ask({ ...viaGateway, path })).status, path).toBeGreaterThanOrEqual(400)
    }
  })

  test("the mirror logs the client's real address, and ignores forged forwarding headers", async () => {
    const headers = { 'x-forwarded-for': '192.0.2.1', forwarded: 'for=192.0.2.1' }
    await ask({ ...viaGateway, path: DISCOVERY, headers, localAddress: '10.244.9.9' })
    await expect.poll(() => mirror.logLines.map(({ client }) => client)).toContain('10.244.9.9')
    expect(mirror.logText).not.toContain('192.0.2.1')
  })

  test('a mirror that the BackendTLSPolicy cannot verify gets no request', async () => {
    const configMap = object('v1', 'ConfigMap', 'ci/terramirror-backend-ca')
    const invalid = { Accepted: 'False/NoValidCACertificate', ResolvedRefs: 'False/InvalidCACertificateRef' }
    for (const [pem, conditions, status] of [
      [authority.caPem, ACCEPTED, 502],
      ['nonsense', invalid, 500],
      [mirror.caPem, ACCEPTED, 200],
    ] as const) {
      await patch(configMap, { data: { 'ca.crt': pem } })
      await expectStatus(shipped('BackendTLSPolicy'), {
        parents: [{ ancestorRef: { name: 'terramirror' }, ...conditions }],
      })
      await expectEverywhere({ ...viaGateway, path: DISCOVERY }, status)
    }
  })

  test('terraform init works with a TLS Secret as soon as a Role lets the gateway read it', async () => {
    const secret = await tlsSecret('ci/mirror-tls', [MIRROR_HOST])
    await create(secret)
    await patch(shipped('Gateway'), { spec: { listeners: [SECRET_LISTENER] } })
    await expectStatus(shipped('Gateway'), { listeners: [{ ResolvedRefs: 'False/InvalidCertificateRef' }] })
    expect(JSON.stringify((await get(shipped('Gateway'))).status)).toContain('a Role with list and watch')
    await create(...roleFor(secret))
    viaGateway = { ...viaGateway, ca: authority.caPem }
    await expectEverywhere({ ...viaGateway, path: DISCOVERY }, 200)
    await expectInit()
  })

  test('a download survives a new certificate and the removal of its route and its listener', async () => {
    const request = { ...viaGateway, path: large.path }
    const download = await open(request)
    const renewed = await tlsSecret('ci/mirror-tls', [MIRROR_HOST])
    await patch(renewed, renewed)
    const pods = await atEachReplica(viaGateway)
    const { serialNumber } = new X509Certificate(renewed.stringData['tls.crt'])
    for (const pod of pods) await expect.poll(() => servedSerialNumber(pod)).toBe(serialNumber)
    await remove(shipped('HTTPRoute'))
    await expectEverywhere({ ...viaGateway, path: DISCOVERY }, 404)
    await patch(shipped('Gateway'), { spec: { listeners: [{ ...SECRET_LISTENER, port: 444 }] } })
    for (const pod of pods) await expect.poll(() => ask(pod).catch(({ code }) => code)).toBe('ECONNREFUSED')
    expect(await digestOf(download)).toBe(large.digest)

    await create(shipped('HTTPRoute'))
    await patch(shipped('Gateway'), { spec: { listeners: [SECRET_LISTENER] } })
    await expectStatus(shipped('Gateway'), { Programmed: true })
    await expectEverywhere({ ...viaGateway, path: DISCOVERY }, 200)
  })

  test('a gateway replica finishes a running download after SIGTERM', async () => {
    const request = { ...viaGateway, path: large.path }
    const [pod] = (await atEachReplica(request)) as [Question]
    const replica = replicas.get(pod.address) as Daemon
    const download = await open(pod)
    const stopped = replica.stop('SIGTERM')
    await expect.poll(() => ask({ ...pod, path: '/' }).catch(({ code }) => code)).toBe('ECONNREFUSED')
    expect(await digestOf(download)).toBe(large.digest)
    await stopped
    expect(replica.child.exitCode).toBe(0)
    await expect.poll(() => replicas.size).toBe(2)
  })

  test('terraform init works when one of the two replicas is killed', async () => {
    const [victim] = replicas.values()
    await victim?.stop()
    // Until kube-proxy has dropped the pod, it sends every other connection there.
    const burst = () => Promise.all(Array.from({ length: 40 }, () => outcomeOf({ ...viaGateway, path: DISCOVERY })))
    await expect.poll(burst, { interval: 300 }).toEqual(Array(40).fill(200))
    await expectInit()
    await expect.poll(() => replicas.size).toBe(2)
  })

  test('the shipped HTTPRoute and BackendTLSPolicy also work with Traefik', async () => {
    const address = '10.244.3.1'
    const spec = { controllerName: 'traefik.io/gateway-controller' }
    await create(object(GATEWAY_API, 'GatewayClass', '/traefik', { spec }), ...['GRPCRoute', 'TLSRoute'].map(emptyCrd))
    await patch(shipped('Gateway'), { spec: { gatewayClassName: 'traefik' } })
    await expectStatus(shipped('HTTPRoute'), { parents: [] })
    const flags = [
      '--providers.kubernetesgateway.namespaces=ci',
      `--entrypoints.https.address=${address}:443`,
      '--global.checknewversion=false',
    ]
    await using traefik = new Daemon(['traefik', ...flags], { KUBECONFIG })
    await expect
      .poll(() => outcomeOf({ ...viaGateway, address, path: DISCOVERY }).catch(() => traefik.output))
      .toBe(200)
    resolveMirrorTo(address)
    await expectInit()
    await expectOnlyPublicPaths({ ...viaGateway, address })
    await expectStatus(shipped('HTTPRoute'), { parents: [{ ...spec, Accepted: true }] })
  })
}

async function expectInit(cliConfig = networkMirrorConfig(`${BASE}providers/`)): Promise<void> {
  await using terraform = await createWorkspace({ providers: requireWidget(), cliConfig, caPem: viaGateway.ca })
  const run = await terraform.run(['init'])
  expect(run.code, run.output).toBe(0)
  expect(await terraform.installed()).toEqual([`${HOST}/acme/widget/1.0.0/${CURRENT_PLATFORM}`])
  expect(hashesIn(await terraform.lockFile())).not.toEqual([])
}

async function expectOnlyPublicPaths(request: Question): Promise<void> {
  const browse = (path: string) => ask({ ...request, path, headers: { accept: 'text/html' } })
  const originDiscovery = `/registry.terraform.io${DISCOVERY}`
  for (const path of [
    DISCOVERY,
    originDiscovery,
    '/providers/x',
    '/v1/x',
    '/git/x',
    '/releases/x',
    '/install.sh',
    '/install/x',
    '/t/token/providers/x',
  ]) {
    const { headers } = await browse(path)
    expect(headers, path).toHaveProperty('x-request-id')
    expect(headers['content-type'], path).not.toContain('html')
  }
  for (const path of ['/', '/metrics', '/healthz', '/ca.pem', '/providers/../metrics', '/v1x']) {
    expect((await browse(path)).headers, path).not.toHaveProperty('x-request-id')
  }
}

/** An archive that is larger than all socket buffers, so its download runs until the test reads it. */
async function findLargeArchive(): Promise<typeof large> {
  const { body } = await ask({ ...viaGateway, path: `/providers/${HOST}/acme/large/1.0.0.json` })
  const digest = JSON.parse(body).archives.linux_amd64.hashes[0].replace('zh:', '')
  return { path: mirror.archivePath('acme/large', '1.0.0', 'linux_amd64'), digest }
}

async function servedSerialNumber(request: Question): Promise<string> {
  const response = await open(request)
  return (response.resume().socket as TLSSocket).getPeerCertificate().serialNumber
}

/** Traefik waits until it can list every kind of route. */
function emptyCrd(kind: string): Resource {
  const [crd] = readManifests('crds/gateway.networking.k8s.io_referencegrants')
  const plural = `${kind.toLowerCase()}s`
  crd.metadata.name = `${plural}.${crd.spec.group}`
  crd.spec.names = { kind, plural }
  return crd
}
