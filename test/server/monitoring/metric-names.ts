import type { MetricObject, MetricType } from '@prometheus-io/client'
import { BucketMetrics } from '../../../src/server/metrics/bucket-metrics.ts'
import { getProcessMetricsRegistry, Metrics } from '../../../src/server/metrics/metrics.ts'

/** One metric that a mirror has, under some configuration. */
export interface DeclaredMetric {
  readonly name: string
  readonly type: MetricType
  readonly help: string
  readonly labels: readonly string[]
}

/** All of the mirror's own metrics, in the order of its output. */
export function listMirrorMetrics(): DeclaredMetric[] {
  const { registry } = new Metrics({ origins: [], perProvider: true })
  new BucketMetrics(registry)
  return registry.getMetricsAsArray().map(declared)
}

/** The Prometheus client's default metrics. */
export function listProcessMetrics(): DeclaredMetric[] {
  return getProcessMetricsRegistry().getMetricsAsArray().map(declared)
}

/** Finds only the mirror's and the process's metrics, and strips histogram suffixes. */
export function findMetricNamesInPromQl(expression: string): string[] {
  const outside = expression.replace(/\{[^}]*\}/g, '')
  const names = outside.match(/\b(?:terramirror|process|nodejs)_\w+/g) ?? []
  return names.map((name) => name.replace(/(_seconds)_(?:bucket|sum|count)$/, '$1'))
}

/** The library's typings omit the labels. */
function declared(metric: MetricObject): DeclaredMetric {
  const { name, help, type } = metric
  return { name, help, type, labels: (Reflect.get(metric, 'labelNames') as string[]).filter((label) => label !== 'le') }
}
