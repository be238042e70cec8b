import type { Histogram, LabelValues } from 'prom-client'

/** How prom-client keeps one series. Its buckets are not cumulative. */
interface Series<Label extends string> {
  readonly labels: LabelValues<Label>
  readonly bucketValues: Record<number, number>
  count: number
  sum: number
}

interface Internals<Label extends string> {
  readonly hashMap: Readonly<Record<string, Series<Label>>>
  readonly upperBounds: readonly number[]
}

/**
 * Does what `times` calls of `histogram.observe` do, in constant time; `times` is at least 1. prom-client has no such method,
 * and one call for each request takes 4 % of the time of a repeated document.
 */
export function observeMany<Label extends string>(
  histogram: Histogram<Label>,
  { labels, value, times }: { labels: LabelValues<Label>; value: number; times: number },
): void {
  histogram.observe(labels, value)
  if (times === 1) return
  const { hashMap, upperBounds } = histogram as unknown as Internals<Label>
  const names = Object.keys(labels) as Label[]
  const series = Object.values(hashMap).find((each) => names.every((name) => each.labels[name] === labels[name]))
  if (series === undefined) return
  const more = times - 1
  const bound = upperBounds.find((each) => value <= each)
  if (bound !== undefined) series.bucketValues[bound] = (series.bucketValues[bound] ?? 0) + more
  series.count += more
  series.sum += more * value
}
