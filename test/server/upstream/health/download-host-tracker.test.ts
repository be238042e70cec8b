import { beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { Metrics } from '../../../../src/server/metrics/metrics.ts'
import { DownloadHostTracker } from '../../../../src/server/upstream/health/download-host-tracker.ts'
import { OriginHealthTracker } from '../../../../src/server/upstream/health/origin-health-tracker.ts'
import {
  trackModuleUpstreamHealth,
  trackProviderUpstreamHealth,
} from '../../../../src/server/upstream/health/upstream-health-tracking.ts'
import { createOutboundUrlGuard } from '../../../../src/server/upstream/http/outbound-url-guard.ts'
import { createOriginSigningKey, type OriginSigningKey } from '../../../fixtures/origin/origin-key.ts'
import { widgetProviderAddress as address } from '../../mirror/parts-fixture.ts'
import { createAcmeModuleId, ScriptedModuleUpstream } from '../../mirror/scripted-module-upstream.ts'
import {
  ScriptedProviderUpstream,
  SIGNING_KEY_CREATED_AT,
  upstreamStatusError,
} from '../../mirror/scripted-upstream.ts'
import { STUB_ORIGIN_HEALTH_PARTS } from '../../stub-parts.ts'

const HOST = 'files.example.test'
const fields = { host: HOST, upstreamUrl: `https://${HOST}/file` }
const unreachable = new MirrorError('UPSTREAM_UNREACHABLE', 'no route', fields)
const status = (code: number) => upstreamStatusError(fields.upstreamUrl, code)

/** The error of a guard that allows only another host. */
function refuse(url: string): unknown {
  const defaults = { hasAddress: false, allowHttp: false, allowPrivateAddresses: false }
  const guard = createOutboundUrlGuard({
    ...defaults,
    hostname: address.hostname,
    allowedHosts: ['allowed.example.test'],
  })
  try {
    return guard(new URL(url))
  } catch (error) {
    return error
  }
}

function listFailing(hosts: DownloadHostTracker): string[] {
  return hosts.list().flatMap(([host, streak]) => (streak.lastFailure === undefined ? [] : host))
}

describe('the health of a download host', () => {
  let hosts: DownloadHostTracker
  const record = (item: string, error?: unknown, host = HOST) =>
    hosts.record({ kind: 'archive', url: `https://${host}/${item}`, item }, error)

  beforeEach(() => {
    hosts = new DownloadHostTracker(Date.now)
  })

  test.each([
    ['a connection failure', unreachable],
    ['a timeout', new MirrorError('UPSTREAM_TIMEOUT', 'too slow', fields)],
    ['status 408', status(408)],
    ['status 503', status(503)],
  ])('a host is failing after %s, until a download from that host succeeds', (_, error) => {
    record('one', error)
    record('two', undefined, 'other.example.test')
    expect(listFailing(hosts)).toEqual([HOST])
    record('two')
    expect(listFailing(hosts)).toEqual([])
  })

  test.each([
    ['status 403', status(403)],
    ['a redirect to plain HTTP', refuse(`http://${HOST}/blocked`)],
    ['a redirect to a host outside of allowedHosts', refuse('https://cdn.example.test/')],
    ['a web page', new MirrorError('UPSTREAM_INVALID', 'a web page', { ...fields, reason: 'text/html' })],
    [
      "another mirror's own 502",
      new MirrorError('UPSTREAM_STATUS', '502', { ...fields, upstreamStatus: 502, isFromMirror: true }),
    ],
  ])('a host that sends %s is failing only once two items have failed', (_, error) => {
    record('one', error)
    record('one', error)
    expect(listFailing(hosts)).toEqual([])
    record('two', error)
    expect(listFailing(hosts)).toEqual([HOST])
  })

  test.each([
    ['status 404', status(404)],
    ['status 410', status(410)],
    [
      'a missing git tag',
      new MirrorError('UPSTREAM_INVALID', 'no tag', { ...fields, reason: 'no tag', missingRef: 'v1' }),
    ],
  ])('%s shows that a host works', (_, error) => {
    record('one', unreachable)
    record('two', error)
    expect(listFailing(hosts)).toEqual([])
  })

  test.each([
    ['a host outside of allowedHosts', refuse(`https://${HOST}/`)],
    ['a size limit', new MirrorError('UPSTREAM_TOO_LARGE', 'too large', { ...fields, maxBytes: 1 })],
    ['a full disk', new MirrorError('STORAGE_FULL', 'full', { operation: 'write' })],
    ['a bug', new TypeError('a bug')],
  ])("%s is the mirror's own matter, and neither starts nor ends a host's failure", (_, error) => {
    record('one', error)
    record('two', error)
    expect(listFailing(hosts)).toEqual([])
    record('one', unreachable)
    record('two', error)
    expect(listFailing(hosts)).toEqual([HOST])
  })

  test('any number of failing hosts takes bounded memory and a bounded number of labels', async () => {
    const metrics = new Metrics({ origins: [], perProvider: false })
    const labels = new Set<string>()
    for (let round = 0; round < 5; round++) {
      for (let index = 0; index < 200; index++) record('one', unreachable, `h${round}-${index}.example.test`)
      metrics.upstream.setDownloadHosts(hosts.list())
      const text = await metrics.registry.metrics()
      for (const [, host = ''] of text.matchAll(/^terramirror_download_host_\w+\{host="(.+)"\}/gm)) labels.add(host)
    }
    expect([hosts.list().length, labels.size, labels.has('other')]).toEqual([100, 101, true])
  })
})

describe.each(['checksums', 'signature', 'archive', 'archive body', 'git module', 'checkout', 'LFS'] as const)(
  'a download of the kind "%s"',
  (kind) => {
    let key: OriginSigningKey
    beforeAll(async () => {
      key = await createOriginSigningKey({ createdAt: SIGNING_KEY_CREATED_AT })
    })

    function createTracker(parts: { parentOf?: () => { host: string; probe: () => Promise<boolean> } } = {}) {
      const origins = { [address.hostname]: { verification: { signatures: 'required' as const } } }
      return new OriginHealthTracker({
        ...STUB_ORIGIN_HEALTH_PARTS,
        origins,
        findOriginKey: (host) => host,
        now: Date.now,
        ...parts,
      })
    }

    async function download(
      tracker: OriginHealthTracker,
      error?: MirrorError,
      { signal = new AbortController().signal, name = 'one', platform = 'amd64' } = {},
    ): Promise<void> {
      const request = { signal, hops: [] }
      const recorder = tracker.getRecorder(address.hostname)
      const fail = async () => (error === undefined ? undefined : Promise.reject(error))
      if (kind === 'git module' || kind === 'checkout' || kind === 'LFS') {
        const location = `git::https://${HOST}/acme/${name}.git?ref=${platform}`
        const source = Object.assign(
          new ScriptedModuleUpstream(),
          { location },
          kind === 'LFS' && { beforeCheckOut: async () => undefined },
          { [{ 'git module': 'beforeOpen', checkout: 'beforeCheckOut', LFS: 'beforeLfsFiles' }[kind]]: fail },
        )
        const modules = trackModuleUpstreamHealth(source, recorder)
        const located = await modules.locate(createAcmeModuleId(name).address, '1.0.0', request)
        await using tree = await modules.open(located, request).catch(() => undefined)
        return void (await Promise.allSettled([tree?.checkOut?.().then(({ fetchLfsFiles }) => fetchLfsFiles?.(''))]))
      }
      const registry = new ScriptedProviderUpstream()
      await registry.publish('1.0.0', { key })
      const providers = trackProviderUpstreamHealth(registry, recorder)
      if (kind === 'checksums' || kind === 'signature') {
        const sumsUrl = `https://${HOST}/${name}/SHA256SUMS?signed=${platform}`
        const urls = { sumsUrl, signatureUrl: `https://${HOST}/${name}/SHA256SUMS.sig` }
        const failure = error && (kind === 'checksums' ? { sums: error } : { signature: error })
        registry.transformRelease = (release) => ({
          ...release,
          checksums: release.checksums.map((each) => ({ ...each, ...urls, ...failure })),
        })
        const query = {
          address,
          spelling: '1.0.0',
          platforms: [{ os: 'linux', arch: 'amd64' }],
          includeUnlistedPlatforms: true,
          softDeadline: signal,
        }
        return void (await providers.release(query, request))
      }
      if (kind === 'archive') registry.beforeArchive = fail
      registry.toChunks = function* (bytes) {
        yield { kind: 'bytes', bytes }
        if (error !== undefined) throw error
      }
      const published = {
        archiveUrl: `https://${HOST}/1.0.0/widget_1.0.0_linux_${platform}.zip`,
        documentUrl: `https://${address.hostname}/v1/providers/acme/${name}/1.0.0/download/linux/${platform}`,
      }
      await Promise.allSettled([providers.openArchive(published, request).then((stream) => Array.fromAsync(stream))])
    }

    test('counts against its host when it fails, although the registry responds, and clears it on success', async () => {
      const tracker = createTracker()
      await download(tracker, unreachable)
      tracker.getRecorder(address.hostname).responded()
      expect(listFailing(tracker.downloadHosts)).toEqual([HOST])
      await download(tracker)
      expect(listFailing(tracker.downloadHosts)).toEqual([])
    })

    test('counts as one item for all links of the same release or repository', async () => {
      const tracker = createTracker()
      for (const platform of ['amd64', 'arm64']) await download(tracker, status(403), { platform })
      expect(listFailing(tracker.downloadHosts)).toEqual([])
      await download(tracker, status(403), { name: 'two' })
      expect(listFailing(tracker.downloadHosts)).toEqual([HOST])
    })

    test('counts against its host if it runs out of time, but not if the mirror cancels it', async () => {
      const tracker = createTracker()
      await download(tracker, unreachable, { signal: AbortSignal.abort(new DOMException('', 'AbortError')) })
      expect(listFailing(tracker.downloadHosts)).toEqual([])
      await download(tracker, unreachable, { signal: AbortSignal.abort(new DOMException('', 'TimeoutError')) })
      expect(listFailing(tracker.downloadHosts)).toEqual([HOST])
    })

    test('is not tracked by a sidecar', async () => {
      const tracker = createTracker({ parentOf: () => ({ host: 'parent.example.test', probe: async () => true }) })
      await download(tracker, unreachable)
      expect(tracker.downloadHosts.list()).toEqual([])
    })
  },
)
