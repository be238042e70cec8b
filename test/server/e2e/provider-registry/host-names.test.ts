import { mkdtempDisposable } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { canIsolateNetwork, openIsolatedNetwork } from '../../../fixtures/isolated-network.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { createMirrorWorkspace, parseLockHashes, REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { fetchProviderPackage, getProviderRegistryUrl, registryCliConfig } from '../../../fixtures/registry-client.ts'
import { startReverseProxy } from '../../../fixtures/reverse-proxy.ts'
import { CURRENT_PLATFORM, terraformAvailable } from '../../../fixtures/terraform-cli.ts'

/** The host names under which clients can use the provider registry protocol. */

const OTHER = 'other.example.test'
const HOST_WITH_PORT = 'ported.example.test:8443'

let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = await startOrigin({ hosts: [REGISTRY_HOST, OTHER, HOST_WITH_PORT] })
  for (const provider of ['acme/widget', 'acme/gadget', `${OTHER}/acme/sprocket`, `${HOST_WITH_PORT}/acme/widget`]) {
    await origin.publish({ provider, version: '1.0.0' })
  }
  mirror = await startMirror({ origin, config: { defaultOrigin: REGISTRY_HOST } })
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

describe("the mirror's own discovery document", () => {
  test("service discovery points to the default origin's provider and module services with relative URLs", async () => {
    for (const method of ['GET', 'HEAD']) {
      const headers = { 'user-agent': 'HashiCorp Terraform/1.11.4 (+https://www.terraform.io)' }
      const response = await mirror.request('/.well-known/terraform.json', { method, headers })
      expect([response.status, response.headers['content-type']]).toEqual([200, 'application/json'])
      if (method === 'HEAD') continue
      expect(response.json()).toEqual({
        'providers.v1': `../v1/providers/${REGISTRY_HOST}/`,
        'modules.v1': `../v1/modules/${REGISTRY_HOST}/`,
      })
    }
  })

  test('service discovery returns 404 if the default origin is not served', async () => {
    await using other = await startMirror({ origin })
    const response = await other.request('/.well-known/terraform.json')
    expect([response.status, response.json().code]).toEqual([404, 'ORIGIN_NOT_ALLOWED'])
    expect(response.json().error).toContain('registry.terraform.io')
  })
})

test("a chained mirror verifies the origin's signature again, and passes on the same files", async () => {
  const release = await origin.publish({ provider: 'acme/chained', version: '1.0.0' })
  const services = { 'providers.v1': getProviderRegistryUrl(mirror.url) }
  await using outer = await startMirror({
    origin: { hosts: [REGISTRY_HOST], address: origin.address, caPem: mirror.caPem },
    config: { origins: { [REGISTRY_HOST]: { services, allowPrivateAddresses: true } } },
  })
  origin.reset()
  const { document, sums, signature, archive } = await fetchProviderPackage(
    outer,
    'acme/chained',
    '1.0.0',
    CURRENT_PLATFORM,
  )
  expect(document.signing_keys).toEqual(release.document(CURRENT_PLATFORM)?.signing_keys)
  expect(sums.body.equals(release.sums)).toBe(true)
  expect(signature.body.equals(release.signature ?? Buffer.alloc(0))).toBe(true)
  expect(archive.body.equals(await release.package(CURRENT_PLATFORM).bytes())).toBe(true)
  expect(await outer.metrics()).toMatch(/verdicts_total\{verdict="signed-checksums"\} 4/)
  expect(origin.count('archive')).toBe(1)
})

describe.skipIf(terraformAvailable() === undefined)('terraform with other host names', () => {
  test("a provider whose source address has the mirror's own host installs under that address", async () => {
    const host = `localhost:${new URL(mirror.url).port}`
    await using terraform = await createMirrorWorkspace(mirror, {
      providers: { widget: { source: `${host}/acme/widget` } },
      cliConfig: '',
    })
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(run.output).toContain(`(self-signed, key ID ${origin.key.keyId})`)
    expect(await terraform.installed()).toEqual([`${host}/acme/widget/1.0.0/${CURRENT_PLATFORM}`])
    expect(await terraform.lockFile()).toContain(`provider "${host}/acme/widget"`)
  })

  test("the mirror's own host works behind a path prefix if the reverse proxy redirects discovery", async () => {
    const config = { listen: { port: 0, tls: 'off' }, defaultOrigin: REGISTRY_HOST }
    await using plain = await startMirror({ origin, config })
    await using proxy = await startReverseProxy({
      prefix: '/some/prefix',
      target: plain.url.replace('localhost', '127.0.0.1'),
      redirectDiscovery: true,
    })
    const { host } = new URL(proxy.url)
    await using terraform = await createMirrorWorkspace(plain, {
      providers: { widget: { source: `${host}/acme/widget` } },
      cliConfig: '',
      caPem: proxy.caPem,
    })
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(await terraform.installed()).toEqual([`${host}/acme/widget/1.0.0/${CURRENT_PLATFORM}`])
    expect(proxy.unmatchedPaths).toEqual([])
  })

  test('an origin with a port, which network mirrors do not support, works with the registry protocol', async () => {
    await using terraform = await createMirrorWorkspace(mirror, {
      providers: { widget: { source: `${HOST_WITH_PORT}/acme/widget` } },
      cliConfig: registryCliConfig(mirror.url, HOST_WITH_PORT),
    })
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(await terraform.installed()).toEqual([`${HOST_WITH_PORT}/acme/widget/1.0.0/${CURRENT_PLATFORM}`])
  })

  test.skipIf(!canIsolateNetwork())(
    'init installs three providers in a network in which only the mirror is reachable',
    async () => {
      await using directory = await mkdtempDisposable(join(tmpdir(), 'lone-network-'))
      const port = Number(new URL(mirror.url).port)
      await using network = await openIsolatedNetwork(join(directory.path, 'mirror.sock'), port, origin.port)
      const sources = [`${REGISTRY_HOST}/acme/gadget`, `${REGISTRY_HOST}/acme/widget`, `${OTHER}/acme/sprocket`]
      await using terraform = await createMirrorWorkspace(mirror, {
        providers: Object.fromEntries(sources.map((source) => [source.split('/')[2] ?? '', { source }])),
        cliConfig: registryCliConfig(mirror.url) + registryCliConfig(mirror.url, OTHER),
        runner: network.runner,
      })
      const run = await terraform.run(['init'])
      expect(run.code, run.output).toBe(0)
      expect(await terraform.installed()).toEqual(sources.map((source) => `${source}/1.0.0/${CURRENT_PLATFORM}`).sort())
      expect(parseLockHashes(await terraform.lockFile())).toHaveLength(3 * 5)
    },
  )
})
