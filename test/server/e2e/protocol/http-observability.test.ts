import { randomBytes } from 'node:crypto'
import prettyBytes from 'pretty-bytes'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { DIAGNOSTIC_REQUEST_HEADER } from '../../../../src/terraform/protocol/diagnostic-request.ts'
import { readAdminToken, requestAdmin } from '../../../fixtures/admin-client.ts'
import { GitTestbed } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import {
  buildExecutableZip,
  downloadModuleFiles,
  IN_HOUSE_HOST,
  tempDirectoryWithFiles,
} from '../../in-house/in-house-fixture.ts'
import { signInToConsole } from '../../ui/console-client.ts'

const HOST = 'registry.example.test'
const ROUTES = {
  index: '/providers/:hostname/:namespace/:type/index.json',
  version: '/providers/:hostname/:namespace/:type/:version.json',
  archive: '/providers/:hostname/:namespace/:type/:version/:platform/:filename',
}

let origin: TestOrigin

beforeAll(async () => {
  origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
})
beforeEach(() => origin.reset())
afterAll(() => origin[Symbol.asyncDispose]())

/** Waits for `count` request log lines and returns all of them. A request is logged after its response. */
async function requestLines(mirror: TestMirror, count: number): Promise<Record<string, unknown>[]> {
  const lines = () => mirror.logLines.filter(({ msg }) => msg === 'request')
  await expect.poll(() => lines().length).toBeGreaterThanOrEqual(count)
  return lines()
}

/** Name and labels of every series, without the value. */
function seriesOf(metrics: string): string[] {
  return metrics
    .split('\n')
    .filter((line) => line !== '' && !line.startsWith('#'))
    .map((line) => line.slice(0, line.lastIndexOf(' ')))
}

/** The value of a series; 0 if it does not exist. */
function valueIn(metrics: string, series: string): number {
  const line = metrics.split('\n').find((each) => each.startsWith(`${series} `))
  return Number(line?.slice(series.length + 1) ?? 0)
}

describe('the hit ratio', () => {
  const archive = `/providers/${HOST}/acme/widget/1.0.0/linux_amd64/archive.zip`
  const downloads = async (mirror: TestMirror) => (await requestAdmin(mirror, '/stats')).json.providerDownloads

  test.each([
    ['a HEAD request', archive, { method: 'HEAD' }],
    ['a range request', archive, { headers: { range: 'bytes=0-0' } }],
    ['a request for hashes', `/v1/providers/${HOST}/acme/widget/1.0.0/hashes/linux_amd64`, {}],
  ])('the first download is a miss, even if %s has fetched the archive', async (_, path, options) => {
    await using mirror = await startMirror({ origin })
    await mirror.request(path, options)
    await expect.poll(async () => (await requestAdmin(mirror, '/stats')).json.packages.count).toBe(1)
    await mirror.request(archive)
    expect(await downloads(mirror)).toEqual({ hits: 0, misses: 1 })
    await mirror.request(path, options)
    await mirror.request(archive, { headers: { [DIAGNOSTIC_REQUEST_HEADER]: '1' } })
    await mirror.request(archive)
    await mirror.request(archive, { headers: { range: 'bytes=0-' } })
    expect(await downloads(mirror)).toEqual({ hits: 2, misses: 1 })
  })

  test('every client that waits for the origin is a miss', async () => {
    await using mirror = await startMirror({ origin })
    const responses = await Promise.all([1, 2, 3].map(() => mirror.request(archive)))
    const hits = responses.filter(({ headers }) => headers['terramirror-cache'] === 'hit').length
    expect(await downloads(mirror)).toEqual({ hits, misses: 3 - hits })
  })
})

describe('saved traffic', () => {
  const equivalent = async (mirror: TestMirror) =>
    valueIn(await mirror.metrics(), 'terramirror_upstream_equivalent_bytes_total')

  test('pages, errors, in-house items and routes that no origin has save nothing', async () => {
    const zip = buildExecutableZip({ 'main.tf': '' })
    const filesystem = await tempDirectoryWithFiles({ 'modules/team/network/aws/1.0.0.zip': zip })
    await using mirror = await startMirror({ origin, config: { origins: { [IN_HOUSE_HOST]: { filesystem } } } })
    for (const [path, status] of [
      ['/', 200],
      [`/providers/${HOST}/acme/none/index.json`, 404],
      [`/providers/${HOST}/acme/widget/9.9.9.json`, 200],
      [`/v1/providers/${HOST}/acme/widget/1.0.0/hashes/linux_amd64`, 200],
      [`/v1/client/explain/${HOST}/acme/widget`, 200],
    ] as const)
      expect((await mirror.request(path)).status, path).toBe(status)
    await downloadModuleFiles(mirror, '1.0.0')
    await requestLines(mirror, 7)
    expect(await equivalent(mirror)).toBe(0)
  })

  test('stats, the console and the metrics agree that each download after the first is saved, whatever was warmed', async () => {
    await origin.publish({ provider: 'acme/large', version: '1.0.0', archiveBytes: 500_000 })
    await origin.publish({ provider: 'acme/unused', version: '1.0.0', archiveBytes: 1_500_000 })
    await using mirror = await startMirror({ origin })
    await requestAdmin(mirror, '/warm?wait=true', {
      method: 'POST',
      body: { providers: [{ source: `${HOST}/acme/large` }, { source: `${HOST}/acme/unused` }] },
    })
    const browser = await signInToConsole(mirror, await readAdminToken(mirror))
    let [sent, size] = [0, 0]
    for (let each = 0; each < 3; each++) {
      sent += (await mirror.index('acme/large')).body.length
      size = (await mirror.archive('acme/large', '1.0.0', 'linux_amd64')).body.length
      sent += size
      await expect.poll(() => equivalent(mirror)).toBe(sent)
    }
    const { savedBytes } = (await requestAdmin(mirror, '/stats')).json
    expect([savedBytes, valueIn(await mirror.metrics(), 'terramirror_saved_bytes_total')]).toEqual([2 * size, 2 * size])
    expect((await browser.open('')).text).toContain(`${prettyBytes(savedBytes)} not downloaded again`)
    expect((await browser.open('')).text).toContain('100% of provider downloads')
  })

  test.runIf(hasPrograms('git'))('a clone counts with its pack, and the second clone is saved', async () => {
    await using testbed = await GitTestbed.open()
    await testbed.publish('net', { 'main.tf': randomBytes(50_000).toString('hex') })
    await using mirror = await testbed.start()
    await testbed.clone(mirror, 'net')
    await expect.poll(() => equivalent(mirror)).toBeGreaterThan(50_000)
    expect((await requestAdmin(mirror, '/stats')).json.savedBytes).toBe(0)
    await testbed.clone(mirror, 'net')
    await expect.poll(async () => (await requestAdmin(mirror, '/stats')).json.savedBytes).toBeGreaterThan(50_000)
  })
})

describe('health', () => {
  test('healthz and readyz do not depend on any origin', async () => {
    await using lost = await startOrigin()
    await using mirror = await startMirror({ origin: lost })
    await lost.stop()
    expect((await mirror.index('acme/widget')).status).toBe(502)
    const health = await mirror.request('/healthz')
    expect([health.status, health.json()]).toEqual([200, { status: 'ok' }])
    const ready = await mirror.request('/readyz')
    expect([ready.status, ready.json()]).toEqual([200, { status: 'ready' }])
  })

  test('healthz and readyz respond immediately while an origin hangs', async () => {
    await using mirror = await startMirror({ origin })
    origin.fault({}, { hang: true })
    const hanging = mirror.index('acme/widget').catch(() => undefined)
    await origin.until(() => origin.inFlight > 0)
    expect((await mirror.request('/healthz')).status).toBe(200)
    expect((await mirror.request('/readyz')).status).toBe(200)
    expect(origin.inFlight).toBeGreaterThan(0)
    await origin.stop()
    await hanging
    await origin.start()
  })
})

describe('metrics', () => {
  test('metrics use the Prometheus text format, with TYPE and HELP lines and known prefixes', async () => {
    await using mirror = await startMirror({ origin })
    await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    const response = await mirror.request('/metrics')
    expect(response.status).toBe(200)
    expect(response.headers['content-type']).toMatch(/^text\/plain; version=0\.0\.4/)
    const text = response.body.toString()
    const declared = new Set([...text.matchAll(/^# TYPE (\S+) (counter|gauge|histogram)$/gm)].map(([, name]) => name))
    const names = [
      'terramirror_requests_total',
      'terramirror_request_duration_seconds',
      'terramirror_sent_bytes_total',
      'terramirror_upstream_requests_total',
      'terramirror_upstream_request_duration_seconds',
      'terramirror_upstream_received_bytes_total',
      'terramirror_upstream_retries_total',
      'terramirror_verification_verdicts_total',
      'terramirror_release_changes_total',
      'terramirror_damaged_blobs_total',
      'terramirror_cache_bytes',
      'terramirror_downloads_in_flight',
    ]
    for (const name of names) {
      expect(declared).toContain(name)
      expect(text).toMatch(new RegExp(`^# HELP ${name} \\S+`, 'm'))
    }
    for (const series of seriesOf(text)) {
      const name = series.replace(/\{.*$/, '').replace(/_(bucket|sum|count)$/, '')
      expect(declared.has(name) || declared.has(series.replace(/\{.*$/, '')), series).toBe(true)
      expect(series).toMatch(/^(terramirror|process|nodejs)_/)
    }
  })

  test('metrics count requests, bytes, origin requests and verifications', async () => {
    await using mirror = await startMirror({ origin })
    const archive = await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    await requestLines(mirror, 2)
    const metrics = await mirror.metrics()
    const requests = (outcome: string) =>
      `terramirror_requests_total{route="${ROUTES.archive}",status="200",outcome="${outcome}"}`
    expect(valueIn(metrics, requests('miss'))).toBe(1)
    expect(valueIn(metrics, requests('hit'))).toBe(1)
    const sent = valueIn(metrics, `terramirror_sent_bytes_total{route="${ROUTES.archive}"}`)
    expect(sent).toBe(2 * archive.body.length)
    expect(valueIn(metrics, `terramirror_upstream_requests_total{host="${HOST}",status="200"}`)).toBe(
      origin.requests.length,
    )
    expect(valueIn(metrics, 'terramirror_verification_verdicts_total{verdict="signed-checksums"}')).toBe(4)
    expect(valueIn(metrics, 'terramirror_cache_bytes')).toBeGreaterThanOrEqual(archive.body.length)
    expect(valueIn(metrics, 'terramirror_downloads_in_flight')).toBe(0)
  })

  test('metrics report the version, mode, certificate expiry, disk space and origin health', async () => {
    await using mirror = await startMirror({ origin })
    await mirror.index('acme/widget')
    const metrics = await mirror.metrics()
    expect(metrics).toMatch(/^terramirror_build_info\{version="[^"]+",node_version="v\d[^"]+"\} 1$/m)
    expect(valueIn(metrics, 'terramirror_ready')).toBe(1)
    expect(metrics).toMatch(/^terramirror_sealed 0$/m)
    const now = Date.now() / 1_000
    for (const each of ['server', 'authority']) {
      const expiry = valueIn(metrics, `terramirror_certificate_expiry_timestamp_seconds{certificate="${each}"}`)
      expect(expiry).toBeGreaterThan(now + 30 * 86_400)
    }
    expect(valueIn(metrics, 'terramirror_disk_free_bytes')).toBeGreaterThan(0)
    expect(valueIn(metrics, 'terramirror_disk_size_bytes')).toBeGreaterThanOrEqual(
      valueIn(metrics, 'terramirror_disk_free_bytes'),
    )
    expect(metrics).toContain(`terramirror_origin_failing{origin="${HOST}"} 0`)
    const lastResponse = valueIn(metrics, `terramirror_origin_last_answer_timestamp_seconds{origin="${HOST}"}`)
    expect(Math.abs(lastResponse - now)).toBeLessThan(60)
    expect(valueIn(metrics, `terramirror_upstream_requests_in_flight{host="${HOST}"}`)).toBe(0)
  })

  test('metrics show a hanging origin request and the age of the stale responses', async () => {
    let now = Date.now()
    // The long timeout keeps a hedged request from starting.
    const config = { freshness: { versions: '30m' }, upstream: { metadataTimeout: '4m' } }
    await using mirror = await startMirror({ origin, config, now: () => now })
    await mirror.index('acme/widget')
    now += 3_600_000
    origin.fault({ kind: 'versions' }, { hang: true })
    const stale = await mirror.index('acme/widget')
    expect(stale.headers['terramirror-cache']).toBe('stale')
    await requestLines(mirror, 2)
    const metrics = await mirror.metrics()
    expect(valueIn(metrics, `terramirror_upstream_requests_in_flight{host="${HOST}"}`)).toBe(1)
    const age = (bound: string) =>
      valueIn(metrics, `terramirror_stale_answer_age_seconds_bucket{le="${bound}",route="${ROUTES.index}"}`)
    expect([age('600'), age('21600')]).toEqual([0, 1])
  })

  test('metrics.perProvider counts requests for each provider that exists', async () => {
    await using mirror = await startMirror({ origin, config: { metrics: { perProvider: true } } })
    const archive = await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    // Most of these are served from memory, and counted in bulk.
    for (let each = 0; each < 5; each++) await mirror.index('acme/widget')
    await mirror.index('acme/nothing')
    await requestLines(mirror, 7)
    const metrics = await mirror.metrics()
    const provider = `provider="${HOST}/acme/widget"`
    expect(valueIn(metrics, `terramirror_provider_requests_total{${provider},outcome="miss"}`)).toBe(1)
    expect(valueIn(metrics, `terramirror_provider_requests_total{${provider},outcome="hit"}`)).toBe(5)
    expect(valueIn(metrics, `terramirror_provider_sent_bytes_total{${provider}}`)).toBeGreaterThan(archive.body.length)
    expect(metrics).not.toContain('acme/nothing')
  })

  test('requests for hundreds of made-up providers, hosts and paths add no metric series', {
    timeout: 240_000,
  }, async () => {
    // A pattern lets clients choose host names, and each one is looked up.
    const config = { origins: { '*.made-up.invalid': {} }, upstream: { retries: 0 } }
    await using mirror = await startMirror({ origin, config })
    const invent = (round: number): string[] =>
      Array.from({ length: 50 }, (_, each) => `${round}x${each}`).flatMap((name) => [
        `/providers/${HOST}/acme/t${name}/index.json`,
        `/providers/${HOST}/n${name}/widget/1.0.0.json`,
        `/providers/${HOST}/acme/widget/${name.replace('x', '.')}.9.json`,
        `/providers/${HOST}/acme/widget/1.0.0/os${name}_arch/x.zip`,
        `/providers/h${name}.example/acme/widget/index.json`,
        `/providers/h${name}.made-up.invalid/acme/widget/index.json`,
        `/v1/providers/n${name}/widget/versions`,
        `/${name}`,
      ])
    const requestAll = async (paths: string[]): Promise<void> => {
      const queue = [...paths]
      const worker = async (): Promise<void> => {
        for (let path = queue.pop(); path !== undefined; path = queue.pop()) await mirror.request(path)
      }
      await Promise.all(Array.from({ length: 32 }, worker))
    }
    const few = invent(0).slice(0, 16)
    await requestAll(few)
    await requestLines(mirror, few.length)
    // Waits for the series that appear once, shortly after startup.
    const measured = /^terramirror_held_items\{kind="module"\}[\s\S]*^terramirror_disk_used_bytes \d/m
    await expect.poll(() => mirror.metrics()).toMatch(measured)
    const before = seriesOf(await mirror.metrics())
    const many = invent(1)
    await requestAll(many)
    await requestLines(mirror, few.length + many.length)
    const after = seriesOf(await mirror.metrics())
    const fresh = after.filter((series) => !before.includes(series) && !series.includes('route="/metrics"'))
    // New kinds of garbage collection can appear at any time, and so can a 504 on a busy machine. Both have a fixed set
    // of labels.
    const incidental = /^nodejs_|status="504"|outcome="none"/
    expect(fresh.filter((series) => !incidental.test(series))).toEqual([])
  })
})

describe('the log', () => {
  test('the log has one line for each request, with the route template and the parsed parameters', async () => {
    await using mirror = await startMirror({ origin, config: { log: { format: 'json', level: 'info' } } })
    const responses = [
      await mirror.index('acme/widget'),
      await mirror.version('ACME/widget', '1.0.0'),
      await mirror.archive('acme/widget', '1.0.0', 'linux_amd64'),
      await mirror.archive('acme/widget', '1.0.0', 'linux_amd64', { method: 'HEAD' }),
      await mirror.request('/v1/providers/acme/widget/versions'),
      await mirror.request('/providers/%00/acme/widget/index.json'),
      await mirror.request('/healthz', { method: 'DELETE' }),
    ]
    const provider = `${HOST}/acme/widget`
    const archive = { route: ROUTES.archive, provider, version: '1.0.0', platform: 'linux_amd64' }
    const size = Number(responses[2]?.headers['content-length'])
    const expected = [
      { method: 'GET', route: ROUTES.index, provider, status: 200, outcome: 'miss', level: 'info' },
      { method: 'GET', route: ROUTES.version, provider, version: '1.0.0', status: 200, outcome: 'miss' },
      { method: 'GET', ...archive, status: 200, outcome: 'miss', bytes: size },
      { method: 'HEAD', ...archive, status: 200, outcome: 'hit', bytes: 0 },
      { method: 'GET', route: 'not found', status: 404, level: 'warn' },
      { method: 'GET', route: 'refused', status: 400, level: 'warn', err: { code: 'HOSTILE_INPUT' } },
      { method: 'DELETE', route: 'refused', status: 405, level: 'warn', err: { code: 'METHOD_NOT_ALLOWED' } },
    ]
    const lines = await requestLines(mirror, expected.length)
    expect(lines).toHaveLength(expected.length)
    for (const [index, { headers }] of responses.entries()) {
      const line = lines.filter(({ requestId }) => requestId === headers['x-request-id'])
      expect(line).toMatchObject([expected[index] ?? {}])
      expect(line[0]?.ms).toBeTypeOf('number')
    }
  })

  test("the log never contains a request's raw path or query", async () => {
    await using mirror = await startMirror({ origin, config: { log: { format: 'json', level: 'trace' } } })
    await mirror.request('/providers/planted-path/x?token=planted-query')
    await mirror.request(`/providers/${HOST}/acme/widget/index.json?token=planted-query`)
    await mirror.request('/providers/planted%00path/x/y/index.json')
    await mirror.request('/healthz?token=planted-query', { method: 'POST' })
    await requestLines(mirror, 4)
    expect(mirror.logText).not.toContain('planted')
  })

  test('a failed origin request is logged at the default level, with its URL and error', async () => {
    await using mirror = await startMirror({ origin, config: { log: { format: 'json', level: 'info' } } })
    const url = `https://${HOST}/v1/providers/acme`
    const warned = (upstreamUrl: string, more: Record<string, unknown>) =>
      expect
        .poll(() => mirror.logLines.filter(({ level, msg }) => level === 'warn' && msg !== 'request'))
        .toContainEqual(expect.objectContaining({ err: expect.objectContaining({ upstreamUrl, ...more }) }))
    origin.fault({ kind: 'versions', provider: 'acme/a' }, { status: 500 })
    expect((await mirror.index('acme/a')).status).toBe(502)
    await warned(`${url}/a/versions`, { code: 'UPSTREAM_STATUS', upstreamStatus: 500 })

    await origin.publish({ provider: 'acme/b', version: '1.0.0', platforms: ['linux_amd64', 'darwin_arm64'] })
    origin.fault({ kind: 'download', provider: 'acme/b', platform: 'darwin_arm64' }, { status: 403 })
    expect((await mirror.version('acme/b', '1.0.0')).status).toBe(200)
    await warned(`${url}/b/1.0.0/download/darwin/arm64`, { code: 'UPSTREAM_STATUS', upstreamStatus: 403 })

    await origin.publish({ provider: 'acme/c', version: '1.0.0' })
    const sums = origin.fault({ kind: 'sums', provider: 'acme/c' }, { drop: true })
    expect((await mirror.version('acme/c', '1.0.0')).status).toBe(502)
    expect(sums.hitCount).toBeGreaterThan(0)
    const sumsUrl = `https://${HOST}/releases/${HOST}/acme/c/1.0.0/terraform-provider-c_1.0.0_SHA256SUMS`
    await warned(sumsUrl, { code: 'UPSTREAM_UNREACHABLE' })
  })

  test("a failed archive download is logged in the line of the client's request", async () => {
    await using mirror = await startMirror({ origin, config: { log: { format: 'json', level: 'info' } } })
    await origin.publish({ provider: 'acme/d', version: '1.0.0' })
    origin.fault({ kind: 'archive', provider: 'acme/d' }, { status: 500 })
    expect((await mirror.archive('acme/d', '1.0.0', 'linux_amd64')).status).toBe(502)
    const [line] = await requestLines(mirror, 1)
    expect(line).toMatchObject({ level: 'warn', status: 502, err: { code: 'UPSTREAM_STATUS', upstreamStatus: 500 } })
  })
})
