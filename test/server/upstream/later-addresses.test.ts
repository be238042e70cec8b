import { describe, expect, onTestFinished, test, vi } from 'vitest'
import * as addressAttempts from '../../../src/base/net/address-attempts.ts'
import { loadConfig } from '../../../src/config/load.ts'
import { loadBucketSettings } from '../../../src/server/startup/bucket-settings.ts'
import type { OriginClientOptions } from '../../../src/server/upstream/http/origin-client.ts'
import type { Hostname } from '../../../src/terraform/protocol/hostname.ts'
import { startForwardProxy } from '../../fixtures/proxy-fixture.ts'
import { type RedirectingSite, type RedirectTarget, startRedirectingSite } from '../../fixtures/redirecting-site.ts'
import { FORBIDDEN_ADDRESS, resolveNamesTo } from '../../fixtures/resolver.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { fetchModuleLocation } from './module-location-fixture.ts'
import { createTestOriginClient, metadataRequest, startRecordingServer } from './origin-fixture.ts'

type Settings = Partial<OriginClientOptions>

const REFUSED = { code: 'UPSTREAM_REFUSED' }

const portOf = (origin: string): number => Number(new URL(origin).port)
const atUrl = ({ host, origin }: RedirectingSite): Settings => ({ hostname: host as Hostname, allowedSite: origin })
const atAddress = ({ host, origin }: RedirectingSite): Settings => ({
  hostname: host as Hostname,
  address: { host: '127.0.0.1', port: portOf(origin) },
})

const EXEMPTIONS: [setting: string, target: RedirectTarget, allow: (site: RedirectingSite) => Settings][] = [
  ['url', 'another host', atUrl],
  ['url', 'another port', atUrl],
  ['address', 'another host', atAddress],
  ['address', 'another port', atAddress],
]

describe.each([
  { client: 'a download', locate: (origin: string) => `${origin}/net.zip`, isAvailable: true },
  { client: 'git', locate: (origin: string) => `git::${origin}/net.git`, isAvailable: hasPrograms('git') },
])('$client', ({ locate, isAvailable }) => {
  /** Returns the error, because these servers have no module. */
  const fetchFrom = (origin: string, settings: Settings) =>
    fetchModuleLocation(locate(origin), settings).catch((error: unknown) => error)

  describe.runIf(isAvailable)('is rejected', () => {
    test.each([
      ['with allowPrivateAddresses', () => ({ allowPrivateAddresses: true })],
      ["at the origin's url", (origin: string) => ({ allowedSite: origin })],
    ])('if only a later address of a name is forbidden, even %s', async (_, allow) => {
      await using server = await startRecordingServer((_request, response) => response.writeHead(404).end())
      const origin = `https://localhost:${server.port}`
      resolveNamesTo('127.0.0.1', '127.0.0.2')
      expect(await fetchFrom(origin, allow(origin))).toMatchObject({ fields: { upstreamStatus: 404 } })
      server.requests.length = 0
      resolveNamesTo('127.0.0.1', FORBIDDEN_ADDRESS, '127.0.0.2')
      expect(await fetchFrom(origin, allow(origin))).toMatchObject(REFUSED)
      expect(server.requests).toHaveLength(0)
    })

    test('if a name has a forbidden address in the second round for a distant host', async () => {
      await using server = await startRecordingServer((_request, response) => response.writeHead(404).end())
      // A refused connection stands in for a slow one, which would take half a second.
      const wasAbandoned = vi.spyOn(addressAttempts, 'wasAddressAbandoned')
      onTestFinished(() => wasAbandoned.mockRestore())
      const fetchInSecondRound = (address: string) => {
        wasAbandoned.mockReturnValueOnce(true)
        resolveNamesTo(address).mockResolvedValueOnce([{ address: '127.0.0.2', family: 4 }] as never)
        return fetchFrom(`https://localhost:${server.port}`, { allowPrivateAddresses: true })
      }
      expect(await fetchInSecondRound('127.0.0.1')).toMatchObject({ fields: { upstreamStatus: 404 } })
      server.requests.length = 0
      expect(await fetchInSecondRound(FORBIDDEN_ADDRESS)).toMatchObject(REFUSED)
      expect(server.requests).toHaveLength(0)
    })

    test.each(EXEMPTIONS)("if the origin's private %s redirects to %s that is private", async (_, target, allow) => {
      await using site = await startRedirectingSite(target)
      expect(await fetchFrom(site.origin, allow(site))).toMatchObject(REFUSED)
      expect([site.redirected.length, site.atTarget]).toEqual([1, []])
    })

    test.each([
      ['a forbidden address', FORBIDDEN_ADDRESS, atAddress],
      ['a private address', '[::ffff:127.0.0.1]', atUrl],
      [
        'a host outside allowedHosts',
        'other.test.example',
        (site: RedirectingSite) => ({ ...atUrl(site), allowedHosts: [] }),
      ],
    ])('if a redirect leads through a proxy to %s', async (_, host, allow) => {
      await using site = await startRedirectingSite('another port')
      const port = portOf(site.targetOrigin)
      // The proxy sends every host to the target, and resolves no name.
      await using proxy = await startForwardProxy(port)
      site.redirect = ({ url }, response) =>
        response.writeHead(302, { location: `https://${host}:${port}${url}` }).end()
      const proxySettings = { httpsProxy: `http://127.0.0.1:${proxy.port}`, noProxy: '' }
      const settings = { ...allow(site), proxy: proxySettings }
      expect(await fetchFrom(site.origin, settings)).toMatchObject(REFUSED)
      expect([site.redirected.length, proxy.requests]).toEqual([1, []])
    })
  })
})

test("plain HTTP at the origin's url does not allow a redirect to plain HTTP elsewhere", async () => {
  await using other = await startRecordingServer((_request, response) => response.end(), { http: true })
  const location = `http://127.0.0.1:${other.port}/`
  await using site = await startRecordingServer((_, response) => response.writeHead(302, { location }).end(), {
    http: true,
  })
  const allowedSite = `http://127.0.0.1:${site.port}`
  await using client = await createTestOriginClient(undefined, { allowedSite, allowPrivateAddresses: true })
  await expect(client.fetchMetadata(metadataRequest(allowedSite))).rejects.toMatchObject(REFUSED)
  expect([site.requests.length, other.requests.length]).toEqual([1, 0])
})

test('each connection uses the addresses that were checked for it, even if a name changes its address', async () => {
  await using server = await startRecordingServer((_, response) => response.setHeader('connection', 'close').end())
  await using client = await createTestOriginClient(undefined, { allowPrivateAddresses: true })
  const request = metadataRequest(`https://localhost:${server.port}/`)
  const lookup = resolveNamesTo(FORBIDDEN_ADDRESS).mockResolvedValueOnce([{ address: '127.0.0.1', family: 4 }] as never)
  expect((await client.fetchMetadata(request)).status).toBe(200)
  expect(lookup).toHaveBeenCalledOnce()
  await expect(client.fetchMetadata(request)).rejects.toMatchObject(REFUSED)
  expect(server.requests).toHaveLength(1)
})

test('a mirror with a proxy connects directly to a bucket at a private address, but not at a forbidden one', async () => {
  await using bucket = await startRecordingServer((_, response) => response.end())
  await using proxy = await startForwardProxy(bucket.port)
  proxy.status = 403
  const set = [
    'shared.bucket=s3://mirror',
    `shared.key=${'0123456789abcdef'.repeat(4)}`,
    `upstream.proxy=http://127.0.0.1:${proxy.port}`,
  ]
  const { shared = expect.unreachable(), upstream } = await loadConfig({ set, cwd: process.cwd(), env: {} })
  const { network } = await loadBucketSettings(shared, upstream, {})
  const connect = async () => (await network?.dial?.('bucket.test.example', bucket.port))?.destroy()
  resolveNamesTo('127.0.0.1')
  expect(await connect()).toBeDefined()
  resolveNamesTo(FORBIDDEN_ADDRESS)
  await expect(connect()).rejects.toThrow('through the proxy')
})
