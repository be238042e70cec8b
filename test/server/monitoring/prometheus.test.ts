import { readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { parse } from 'yaml'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { createTokenConfig, getTestToken } from '../access/two-teams.ts'
import { findMetricNamesInPromQl, listMirrorMetrics, listProcessMetrics } from './metric-names.ts'
import {
  describeIfPrometheusInstalled,
  MONITORING_CONFIG_DIRECTORY,
  runPromtool,
  startPrometheus,
  type TestPrometheus,
} from './prometheus-tools.ts'

interface Panel {
  readonly title: string
  readonly type: string
  readonly description?: string
  readonly targets?: readonly { readonly expr: string }[]
}

const dashboard = JSON.parse(readFileSync(join(MONITORING_CONFIG_DIRECTORY, 'grafana-dashboard.json'), 'utf8'))
const panels: Panel[] = dashboard.panels
const expressions: { title: string; expr: string }[] = [
  ...panels.flatMap(({ title, targets = [] }) => targets.map(({ expr }) => ({ title, expr }))),
  ...dashboard.annotations.list.map(({ name, expr }: { name: string; expr: string }) => ({ title: name, expr })),
]

/** Substitutes the variables as Grafana does. */
function substituteVariables(expression: string): string {
  return expression.replaceAll('$instance', '.*').replaceAll('$__rate_interval', '1m').replaceAll('$__range', '1h')
}

describe('the Grafana dashboard', () => {
  const own = listMirrorMetrics().map(({ name }) => name)
  const known = new Set([...own, ...listProcessMetrics().map(({ name }) => name)])

  it('the Grafana dashboard has the six expected rows, and unique panel IDs', () => {
    expect(panels.filter(({ type }) => type === 'row').map(({ title }) => title)).toEqual([
      'Health',
      'Client requests',
      'Origins',
      'Saved traffic',
      'Storage',
      'Rejections and operations',
    ])
    expect(new Set(dashboard.panels.map(({ id }: { id: number }) => id)).size).toBe(panels.length)
  })

  it.each(expressions)('the $title panel queries only existing metrics, filtered by instance: $expr', ({ expr }) => {
    const names = findMetricNamesInPromQl(expr)
    expect(names.length).toBeGreaterThan(0)
    for (const name of names) expect(known, name).toContain(name)
    expect(expr.match(/instance=~"\$instance"/g)?.length).toBe(names.length)
  })

  it('the Grafana dashboard shows every metric except terramirror_sealed', () => {
    const shown = new Set(expressions.flatMap(({ expr }) => findMetricNamesInPromQl(expr)))
    expect(own.filter((name) => !shown.has(name))).toEqual(['terramirror_sealed'])
  })
})

describeIfPrometheusInstalled('a real Prometheus', () => {
  let origin: TestOrigin
  let mirror: TestMirror
  let prometheus: TestPrometheus
  let archiveBytes: number

  beforeAll(async () => {
    origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await origin.publish({ provider: 'acme/broken', version: '1.0.0', sums: () => 'nonsense\n' })
    mirror = await startMirror({ origin, config: { metrics: { perProvider: true } } })
    archiveBytes = (await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).body.length
    for (let each = 0; each < 2; each++) await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
    expect((await mirror.archive('acme/broken', '1.0.0', 'linux_amd64')).status).toBe(502)
    prometheus = await startPrometheus({
      job_name: 'terramirror',
      scheme: 'https',
      tls_config: { ca_file: join(mirror.dataDir, 'state/tls/ca.pem') },
      static_configs: [{ targets: [`localhost:${new URL(mirror.url).port}`] }],
    })
  })
  beforeEach(() => expect.poll(() => read('up{job="terramirror"}')).toBe(1))
  afterAll(async () => {
    await prometheus?.[Symbol.asyncDispose]()
    await mirror?.[Symbol.asyncDispose]()
    await origin?.[Symbol.asyncDispose]()
  })

  async function read(expression: string): Promise<number | undefined> {
    return (await prometheus.query(expression))[0]?.value
  }

  it('Prometheus scrapes the mirror over TLS, and gets the expected values', async () => {
    const archives = 'route="/providers/:hostname/:namespace/:type/:version/:platform/:filename"'
    // A request is counted after its response, so wait for the next scrape.
    await expect.poll(() => read(`sum(terramirror_requests_total{${archives}})`)).toBe(4)
    expect(await read(`terramirror_requests_total{${archives},outcome="hit",status="200"}`)).toBe(2)
    expect(await read(`sum(terramirror_requests_total{${archives},status=~"5.."})`)).toBe(1)
    expect(await read('terramirror_provider_requests_total{outcome="miss"}')).toBe(1)
    expect(await read('sum(terramirror_provider_sent_bytes_total)')).toBe(3 * archiveBytes)
    expect(await read('terramirror_verification_verdicts_total{verdict="signed-checksums"}')).toBe(4)
    expect(await read('sum(terramirror_verification_verdicts_total{verdict=~"[A-Z][A-Z_]+"}) > 0')).toBeDefined()
    expect(await read('terramirror_ready')).toBe(1)
    expect(await read('terramirror_certificate_expiry_timestamp_seconds{certificate="server"} > time()')).toBeDefined()
  })

  it('the scrape job in docs/monitoring.md works for a mirror that requires authentication', async () => {
    const admin = { tokens: { prometheus: createTokenConfig('prometheus', { role: 'metrics' }) } }
    await using guarded = await startMirror({ origin, config: { auth: {}, admin } })
    await writeFile(join(guarded.directory, 'terramirror-token'), `${getTestToken('prometheus')}\n`)
    await writeFile(join(guarded.directory, 'terramirror-ca.pem'), guarded.caPem)
    const page = readFileSync(new URL('../../../docs/monitoring.md', import.meta.url), 'utf8')
    const yaml = (/^scrape_configs:[^`]+/m.exec(page)?.[0] ?? '')
      .replaceAll('/etc/prometheus', guarded.directory)
      .replace('mirror.example.com:8444', new URL(guarded.adminUrl).host)
    await using second = await startPrometheus(parse(yaml).scrape_configs[0])
    await expect.poll(() => second.query('terramirror_config_last_reload_successful')).toMatchObject([{ value: 1 }])
  })

  it('Prometheus evaluates every alert rule without an error', async () => {
    const list = async () => {
      const { groups } = await prometheus.get('rules')
      return groups.flatMap(({ rules }: { rules: { health: string; name: string }[] }) => rules)
    }
    await expect
      .poll(async () => (await list()).every(({ health }: { health: string }) => health !== 'unknown'))
      .toBe(true)
    const rules = await list()
    expect(rules.length).toBeGreaterThan(10)
    expect(rules.filter(({ health }: { health: string }) => health !== 'ok')).toEqual([])
  })

  it('Prometheus can evaluate every query of the Grafana dashboard', async () => {
    for (const { expr } of expressions) await prometheus.query(substituteVariables(expr))
    const version = panels.find(({ title }) => title === 'Version')?.targets?.[0]?.expr ?? ''
    expect((await prometheus.query(substituteVariables(version)))[0]?.metric.version).toMatch(/\d/)
  })

  it('the metrics pass promtool check metrics', async () => {
    const { ok, text } = runPromtool(['check', 'metrics'], { input: await mirror.metrics() })
    expect({ ok, text }).toEqual({ ok: true, text: '' })
  })
})
