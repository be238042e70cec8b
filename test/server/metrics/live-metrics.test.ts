import { expect, it } from 'vitest'
import { registerLiveMetrics } from '../../../src/server/metrics/live-metrics.ts'
import { Metrics } from '../../../src/server/metrics/metrics.ts'
import { createTestCa } from '../../fixtures/tls-fixture.ts'
import { createTempDirectory } from '../store/temp-directory.ts'

const none = { server: undefined, authority: undefined }

it('readiness, item count, disk and certificate gauges are updated at each scrape', async () => {
  await using directory = await createTempDirectory()
  const ca = await createTestCa()
  const certificates = { ...none, authority: ca.caPem }
  let ready = false
  const metrics = new Metrics({ origins: [], perProvider: false })
  registerLiveMetrics(metrics, {
    isReady: () => ready,
    origins: () => [],
    countItems: (kind) => (kind === 'provider' ? 3 : undefined),
    certificates: () => certificates,
    dataDir: directory.path,
  })
  expect(await metrics.text()).toMatch(/^terramirror_ready 0$/m)
  ready = true
  const text = await metrics.text()
  expect(text).toMatch(/^terramirror_ready 1$/m)
  expect(text).toMatch(/^terramirror_held_items\{kind="package"\} 3$/m)
  expect(text).not.toMatch(/kind="module"\} \d/)
  const [, free = '', size = ''] = /_free_bytes (\d+)$.*^terramirror_disk_size_bytes (\d+)$/ms.exec(text) ?? []
  expect(Number(free)).toBeGreaterThan(0)
  expect(Number(size)).toBeGreaterThanOrEqual(Number(free))
  expect(text).toMatch(/^terramirror_certificate_expiry_timestamp_seconds\{certificate="authority"\} \d+$/m)
  expect(text).not.toContain('certificate="server"')
})

it('if the disk cannot be measured, only the disk gauges are missing from the metrics', async () => {
  const metrics = new Metrics({ origins: [], perProvider: false })
  const live = { isReady: () => true, origins: () => [], countItems: () => undefined, certificates: () => none }
  registerLiveMetrics(metrics, { ...live, dataDir: '/nowhere/at/all' })
  metrics.storage.setDiskUsage({ free: 1 })
  const text = await metrics.text()
  expect(text).toMatch(/^terramirror_ready 1$/m)
  expect(text).not.toMatch(/^terramirror_disk_(free|size)_bytes /m)
})
