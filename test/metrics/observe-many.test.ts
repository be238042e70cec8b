import { Histogram } from 'prom-client'
import { expect, test } from 'vitest'
import { observeMany } from '../../src/metrics/observe-many.ts'

test('many observations at once give the same histogram as one after another', async () => {
  const config = { name: 'seconds', help: 'h', labelNames: ['route', 'outcome'], buckets: [0.5, 2], registers: [] }
  const atOnce = new Histogram(config)
  const singly = new Histogram(config)
  let times = 0
  for (const value of [0, 0.5, 1, 8]) {
    for (const outcome of ['hit', 'miss']) {
      const labels = { route: '/', outcome }
      observeMany(atOnce, { labels, value, times: ++times })
      for (let each = 0; each < times; each++) singly.observe(labels, value)
    }
  }
  expect(await atOnce.get()).toEqual(await singly.get())
})
