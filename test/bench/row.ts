import type { MedianAndRange } from './rounds.ts'

/** One line of the report: what was measured, and the target if there is one. */
export interface BenchReportRow {
  readonly what: string
  /** As people read it, e.g. `>= 0.60`. */
  readonly target?: string
  readonly measured: string
  readonly met?: boolean
}

export interface BenchReportSection {
  readonly title: string
  /** How it was measured, in Markdown. */
  readonly method: string
  readonly rows: readonly BenchReportRow[]
}

/** A ratio that must not be less than `least`. */
export function rowWithMinRatio(what: string, least: number, ratio: MedianAndRange): BenchReportRow {
  return { what, target: `≥ ${least} x`, measured: formatRatio(ratio), met: ratio.median >= least }
}

/** A ratio that must not be more than `most`. */
export function rowWithMaxRatio(what: string, most: number, ratio: MedianAndRange): BenchReportRow {
  return { what, target: `≤ ${most} x`, measured: formatRatio(ratio), met: ratio.median <= most }
}

/** A quantity that must be below `limit`. */
export function rowWithUpperLimit(what: string, limit: number, unit: string, spread: MedianAndRange): BenchReportRow {
  return { what, target: `< ${limit} ${unit}`, measured: formatMeasurement(spread, unit), met: spread.median < limit }
}

export function rowWithoutTarget(what: string, measured: string): BenchReportRow {
  return { what, measured }
}

/** `0.72 x [0.70..0.75]` */
export function formatRatio(ratio: MedianAndRange): string {
  return formatMeasurement(ratio, 'x')
}

/** `12 MB [11..14]`, without the range if its ends round to the same figure. */
export function formatMeasurement({ median, min, max }: MedianAndRange, unit: string): string {
  const range =
    formatTwoSignificantDigits(min) === formatTwoSignificantDigits(max)
      ? ''
      : ` [${formatTwoSignificantDigits(min)}..${formatTwoSignificantDigits(max)}]`
  return `${formatTwoSignificantDigits(median)} ${unit}${range}`
}

/** Two significant digits, because a third one would be noise. */
export function formatTwoSignificantDigits(value: number): string {
  return value.toLocaleString('en', { minimumSignificantDigits: 2, maximumSignificantDigits: 2, useGrouping: false })
}

/**
 * What was measured for the first row that begins with `start`.
 * @throws Error if there is none
 */
export function getRowMeasurement({ title, rows }: BenchReportSection, start: string): string {
  const row = rows.find(({ what }) => what.startsWith(start))
  if (row === undefined) throw new Error(`the section "${title}" has no row "${start}"`)
  return row.measured
}
