import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { Metrics } from '../../../src/server/metrics/metrics.ts'

const create = (origins: string[] = []) => new Metrics({ origins, perProvider: true })

const all = create().registry.getMetricsAsArray()
const metrics = all.map((metric) => ({
  name: metric.name,
  help: metric.help,
  type: metric.type,
  labels: Reflect.get(metric, 'labelNames') as string[],
}))

/** Each label, with the reason why it has few values. */
const LABELS: Readonly<Record<string, string>> = {
  route: 'templates',
  code: 'error codes',
  policy: 'configured',
  rule: 'the keys of a policy',
  enforced: 'true or false',
  status: 'HTTP statuses',
  outcome: 'of the cache, or of an item of a job',
  host: 'configured, and a hundred others',
  reason: 'a closed list',
  verdict: 'rules and error codes',
  origin: 'configured',
  provider: 'limited to those in use',
  kind: 'two of each',
  state: 'of jobs',
  result: 'of a scrub',
  version: 'of the program',
  node_version: 'of Node.js',
  certificate: 'server, authority',
}

describe('Prometheus conventions', () => {
  it('every metric has a unique name', () => {
    expect(metrics.length).toBeGreaterThan(30)
    expect(new Set(metrics.map(({ name }) => name)).size).toBe(metrics.length)
  })

  it.each(metrics)(
    '$name follows the Prometheus conventions for names, units and help text',
    ({ name, help, type }) => {
      expect(name).toMatch(/^terramirror(_[a-z]+)+$/)
      expect(help).toMatch(/^[A-Z\d].*\.$/)
      // Only base units, and only counters end in `_total`.
      expect(name).not.toMatch(/_(ms|milliseconds|minutes|kb|mb|kilobytes|megabytes|percent)(_|$)/)
      expect(name.endsWith('_total')).toBe(type === 'counter')
      if (type === 'histogram') expect(name).toMatch(/_seconds$/)
      if (/timestamp/.test(name)) expect(name).toMatch(/_timestamp_seconds$/)
      expect(['counter', 'gauge', 'histogram']).toContain(type)
    },
  )

  it('metrics use only labels that are known to have few values', () => {
    const labels = new Set(metrics.flatMap(({ labels }) => labels))
    expect([...labels].sort()).toEqual(Object.keys(LABELS).sort())
  })

  it('two servers in one process have separate metrics', async () => {
    const [one, other] = [create(), create()]
    one.verification.releaseChanged()
    expect(await other.text()).toContain('terramirror_release_changes_total 0')
  })

  it('process metrics appear once, without the Node.js gauges that are named like counters', async () => {
    const [one, other] = [await create().text(), await create().text()]
    for (const text of [one, other]) {
      expect(text.match(/^# TYPE process_resident_memory_bytes gauge$/gm)).toHaveLength(1)
      expect(text).not.toMatch(/nodejs_active_\w+_total/)
    }
  })
})

describe('unknown values', () => {
  it('gauges with unknown values are omitted instead of showing zero', async () => {
    const subject = create()
    const unknown = /^terramirror_(disk_\w+|held_items|scrub_last_completed\w+|scrub_orphan_blobs|origin_\w+)[ {]/m
    expect(await subject.text()).not.toMatch(unknown)
    subject.storage.setDiskUsage({ used: 0, free: 5 })
    subject.storage.setCachedItems('provider', 0)
    const text = await subject.text()
    expect(text).toContain('\nterramirror_disk_used_bytes 0\n')
    expect(text).toContain('\nterramirror_held_items{kind="package"} 0\n')
    expect(text).not.toMatch(/^terramirror_disk_limit_bytes /m)
    subject.storage.setDiskUsage({ free: undefined })
    subject.storage.setCachedItems('provider', undefined)
    const later = await subject.text()
    expect(later).not.toMatch(/^terramirror_(disk_free_bytes|held_items)[ {]/m)
    expect(later).toContain('\nterramirror_disk_used_bytes 0\n')
  })
})

describe('batched response counts', () => {
  it('counting responses in a batch gives the same metrics as counting them one by one', async () => {
    const response = { route: '/a', status: 200, outcome: 'hit', bytes: 10, seconds: 0, provider: 'r/a/b' } as const
    const [bulk, single] = [create(), create()]
    bulk.clients.count({ ...response, times: 3 })
    for (let each = 0; each < 3; each++) single.clients.count({ ...response, times: 1 })
    expect(await bulk.registry.metrics()).toBe(await single.registry.metrics())
    expect(await bulk.registry.metrics()).toContain('terramirror_sent_bytes_total{route="/a"} 30')
  })

  it('onRead callbacks run before the metrics are rendered', async () => {
    const subject = create()
    subject.onRead(async () => subject.verification.releaseChanged())
    expect(await subject.text()).toContain('terramirror_release_changes_total 1')
  })
})

describe('Metrics.totals', () => {
  it('the totals sum all series of each metric, including batched responses', async () => {
    const subject = create()
    const response = { route: '/a', status: 200, seconds: 0, bytes: 10 } as const
    subject.onRead(() =>
      subject.clients.count({ ...response, outcome: 'hit', originBytes: 9, isRepeatedDownload: true, times: 2 }),
    )
    subject.clients.count({ ...response, route: '/b', outcome: 'miss', originBytes: 9, times: 1 })
    subject.clients.count({ ...response, status: 404, outcome: undefined, times: 1 })
    for (const host of ['a.example', 'b.example']) subject.upstream.received(host, 7)
    for (const reason of ['unused', 'orphan'] as const) subject.storage.evicted({ reason, bytes: 5 })
    expect(await subject.totals()).toEqual({
      answers: { hit: 2, miss: 1 },
      providerDownloads: { hits: 0, misses: 0 },
      sentBytes: 40,
      savedBytes: 18,
      receivedBytes: 14,
      evictions: { items: 2, bytes: 10 },
    })
  })
})

describe('job metrics', () => {
  it('a job counts as open while it is queued or running, and as ended afterward', async () => {
    const { jobs, registry } = create()
    jobs.jobStateChanged({ kind: 'warm', to: 'queued' })
    jobs.jobStateChanged({ kind: 'warm', from: 'queued', to: 'running' })
    jobs.jobStateChanged({ kind: 'verify', to: 'running' })
    jobs.jobStateChanged({ kind: 'warm', from: 'running', to: 'failed' })
    const text = await registry.metrics()
    expect(text).toContain('terramirror_jobs_open{kind="warm",state="queued"} 0')
    expect(text).toContain('terramirror_jobs_open{kind="warm",state="running"} 0')
    expect(text).toContain('terramirror_jobs_open{kind="verify",state="running"} 1')
    expect(text).toContain('terramirror_jobs_ended_total{kind="warm",state="failed"} 1')
  })
})

describe('per-provider metrics', () => {
  const response = { route: '/a', outcome: 'hit', bytes: 10, seconds: 1, times: 1 } as const

  it('per-provider metrics exist only with metrics.perProvider', async () => {
    const subject = new Metrics({ origins: [], perProvider: false })
    subject.clients.count({ ...response, status: 200, provider: 'r/a/b' })
    expect(await subject.text()).not.toContain('terramirror_provider_')
  })

  it('failed requests create no per-provider series', async () => {
    const subject = create()
    for (const status of [0, 404, 502])
      subject.clients.count({ ...response, status, provider: `r/a/made-up-${status}` })
    subject.clients.count({ ...response, status: 304, provider: 'r/a/real' })
    const text = await subject.text()
    expect(text).not.toContain('made-up')
    expect(text).toContain('terramirror_provider_requests_total{provider="r/a/real",outcome="hit"} 1')
    expect(text).toContain('terramirror_provider_sent_bytes_total{provider="r/a/real"} 10')
  })

  it('only 200 providers get their own metric series, and the rest count as "other"', async () => {
    const subject = create()
    for (let each = 0; each < 1_000; each++) {
      subject.clients.count({ ...response, status: 200, provider: `r/a/p-${each}` })
    }
    const text = await subject.text()
    expect(text.match(/^terramirror_provider_sent_bytes_total\{/gm)).toHaveLength(201)
    expect(text).toContain('terramirror_provider_sent_bytes_total{provider="other"} 8000')
  })
})

describe('the host label', () => {
  it('the host label is the configured origin, or the longest matching pattern', () => {
    const subject = create(['registry.terraform.io', '*.example', '*.corp.example', 'a.corp.example']).upstream
    expect(subject.hostLabel('registry.terraform.io')).toBe('registry.terraform.io')
    expect(subject.hostLabel('a.corp.example')).toBe('a.corp.example')
    expect(subject.hostLabel('x.corp.example')).toBe('*.corp.example')
    expect(subject.hostLabel('corp.example')).toBe('*.example')
    expect(subject.hostLabel('corp.test')).toBe('corp.test')
  })

  it('only the first 100 unconfigured hosts get their own metric label', () => {
    const subject = create().upstream
    const hosts = Array.from({ length: 300 }, (_, number) => `host-${number}.example`)
    const labels = new Set(hosts.map((host) => subject.hostLabel(host)))
    expect(labels.size).toBe(101)
    expect(subject.hostLabel('host-0.example')).toBe('host-0.example')
    expect(subject.hostLabel('host-299.example')).toBe('other')
  })

  it('host labels stay bounded and stable for any sequence of hosts', () => {
    fc.assert(
      fc.property(fc.array(fc.nat(400), { maxLength: 600 }), (numbers) => {
        const subject = create(['h1.example', '*.corp.example']).upstream
        const seen = new Map<string, string>()
        for (const number of numbers) {
          const host = number % 3 === 0 ? `h${number}.corp.example` : `h${number}.example`
          const label = subject.hostLabel(host)
          if (seen.get(host) !== 'other') expect(seen.get(host) ?? label).toBe(label)
          seen.set(host, label)
        }
        expect(new Set(seen.values()).size).toBeLessThanOrEqual(103)
      }),
    )
  })
})
