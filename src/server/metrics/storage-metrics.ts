import { Counter, Gauge, type Registry } from '@prometheus-io/client'
import type { ItemKind } from '../../terraform/protocol/item-address.ts'
import type { CacheEvictionObserver, CacheVerificationObserver, EvictionReason } from '../cache/observer.ts'
import { MeasuredGauge } from './measured-gauge.ts'
import { sumMetricSeries } from './sum.ts'

const KIND_LABELS: Record<ItemKind, string> = { provider: 'package', module: 'module' }

/** Current disk usage, in bytes. Undefined values are unknown, or limits that are not set. */
export interface DiskGaugeValues {
  /** Disk blocks of all stored files. */
  readonly used?: number | undefined
  /** Reserved for running downloads. */
  readonly reserved?: number | undefined
  /** `archives.maxSize`. */
  readonly limit?: number | undefined
  /** What this process may still write to the file system, and the size of the file system. */
  readonly free?: number | undefined
  readonly size?: number | undefined
  /** `archives.minFree`. */
  readonly minFree?: number | undefined
}

const DISK_GAUGES: readonly (readonly [keyof DiskGaugeValues, string, string])[] = [
  ['used', 'terramirror_disk_used_bytes', 'Disk usage of all stored files; missing until it has been measured.'],
  ['reserved', 'terramirror_disk_reserved_bytes', 'Disk space reserved for running downloads.'],
  ['limit', 'terramirror_disk_limit_bytes', 'The value of archives.maxSize; missing if it is not set.'],
  ['free', 'terramirror_disk_free_bytes', 'Free space of the file system of the data directory.'],
  ['size', 'terramirror_disk_size_bytes', 'The size of the file system of the data directory.'],
  ['minFree', 'terramirror_disk_min_free_bytes', 'The value of archives.minFree; missing if it is not set.'],
]

/** Metrics of the disk: usage, eviction, and damaged files. */
export class StorageMetrics implements CacheEvictionObserver, CacheVerificationObserver {
  /** Total size of all stored archives and verification files. */
  readonly cacheBytes: MeasuredGauge
  readonly damagedPinSets: Gauge
  readonly failedPinSets: Gauge
  readonly fullOfPins: Gauge
  readonly #damaged: Counter
  readonly #evictedItems: Counter<'reason'>
  readonly #evictedBytes: Counter<'reason'>
  readonly #spaceRejections: Counter
  readonly #scrubbedBytes: Counter
  readonly #scrubbedFiles: Counter<'result'>
  readonly #scrubEnded: MeasuredGauge
  readonly #orphans: MeasuredGauge
  readonly #dangling: MeasuredGauge
  readonly #cachedItems: Gauge<'kind'>
  readonly #disk: ReadonlyMap<keyof DiskGaugeValues, MeasuredGauge>

  constructor(registry: Registry) {
    const registers = [registry]
    this.cacheBytes = new MeasuredGauge({
      name: 'terramirror_cache_bytes',
      help: 'Total file size of all stored archives, checksums and signatures.',
      registers,
    })
    this.#damaged = new Counter({
      name: 'terramirror_damaged_blobs_total',
      help: 'Stored files that were found damaged and moved to the quarantine.',
      registers,
    })
    this.damagedPinSets = new Gauge({
      name: 'terramirror_damaged_pin_sets',
      help: 'Pin sets that cannot be read. Nothing is evicted until they are replaced or deleted.',
      registers,
    })
    this.failedPinSets = new Gauge({
      name: 'terramirror_failed_pin_sets',
      help: 'Pin sets whose last warm failed.',
      registers,
    })
    this.fullOfPins = new Gauge({
      name: 'terramirror_cache_full_of_pins',
      help: '1 if pinned items and only copies, which cannot be fetched again, leave no room for other items; otherwise 0. Always 0 in a fleet.',
      registers,
    })
    this.#evictedItems = new Counter({
      name: 'terramirror_evicted_items_total',
      help: 'Archives and modules that were evicted, by reason: "unused" (least recently used), "orphan" (files of no cached item).',
      labelNames: ['reason'],
      registers,
    })
    this.#evictedBytes = new Counter({
      name: 'terramirror_evicted_bytes_total',
      help: 'Disk space that evictions have freed.',
      labelNames: ['reason'],
      registers,
    })
    for (const reason of ['unused', 'orphan'] as const) {
      this.#evictedItems.inc({ reason }, 0)
      this.#evictedBytes.inc({ reason }, 0)
    }
    this.#spaceRejections = new Counter({
      name: 'terramirror_space_refusals_total',
      help: 'Downloads that were rejected to stay within archives.maxSize or archives.minFree.',
      registers,
    })
    this.#scrubbedBytes = new Counter({
      name: 'terramirror_scrub_checked_bytes_total',
      help: 'Bytes of stored files that background verification has checked.',
      registers,
    })
    this.#scrubbedFiles = new Counter({
      name: 'terramirror_scrub_checked_blobs_total',
      help: 'Stored files that background verification has checked, by result: good, damaged or missing.',
      labelNames: ['result'],
      registers,
    })
    for (const result of ['good', 'damaged', 'missing'] as const) this.#scrubbedFiles.inc({ result }, 0)
    this.#scrubEnded = new MeasuredGauge({
      name: 'terramirror_scrub_last_completed_timestamp_seconds',
      help: 'When the last full verification ended, in seconds since 1970; missing before the first one.',
      registers,
    })
    this.#orphans = new MeasuredGauge({
      name: 'terramirror_scrub_orphan_blobs',
      help: 'Stored files that belong to no cached item, according to the last full verification.',
      registers,
    })
    this.#dangling = new MeasuredGauge({
      name: 'terramirror_scrub_dangling_records',
      help: 'Cache entries whose file is missing, according to the last full verification.',
      registers,
    })
    this.#cachedItems = new Gauge({
      name: 'terramirror_held_items',
      help: 'Cached provider archives ("package") and module versions ("module"); missing until they are counted.',
      labelNames: ['kind'],
      registers,
    })
    this.#disk = new Map(DISK_GAUGES.map(([key, name, help]) => [key, new MeasuredGauge({ name, help, registers })]))
  }

  /** Counts a stored file that was found damaged. */
  damaged(): void {
    this.#damaged.inc()
  }

  /** Totals of evictions since the start. */
  async evictions(): Promise<{ items: number; bytes: number }> {
    return {
      items: sumMetricSeries(await this.#evictedItems.get()),
      bytes: sumMetricSeries(await this.#evictedBytes.get()),
    }
  }

  evicted({ reason, bytes }: { reason: EvictionReason; bytes: number }): void {
    this.#evictedItems.inc({ reason })
    this.#evictedBytes.inc({ reason }, bytes)
  }

  rejectedForSpace(): void {
    this.#spaceRejections.inc()
  }

  scrubbed({ bytes, result }: { bytes: number; result: 'good' | 'damaged' | 'missing' }): void {
    this.#scrubbedFiles.inc({ result })
    this.#scrubbedBytes.inc(bytes)
  }

  scrubEnded({ at, orphans, dangling }: { at: number; orphans: number; dangling: number }): void {
    this.#scrubEnded.set(at / 1_000)
    this.#orphans.set(orphans)
    this.#dangling.set(dangling)
  }

  /** Sets the number of cached items; undefined until all are counted. */
  setCachedItems(itemKind: ItemKind, count: number | undefined): void {
    const kind = KIND_LABELS[itemKind]
    if (count === undefined) this.#cachedItems.remove({ kind })
    else this.#cachedItems.set({ kind }, count)
  }

  /** Updates the given values of the disk usage. */
  setDiskUsage(use: DiskGaugeValues): void {
    for (const [key, gauge] of this.#disk) if (key in use) gauge.set(use[key])
  }
}
