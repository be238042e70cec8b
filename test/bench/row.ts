import type { Spread } from './rounds.ts'

/** One line of the report: what was measured, and the target if there is one. */
export interface Row {
  readonly what: string
  /** As people read it, e.g. `>= 0.60`. */
  readonly target?: string
  readonly measured: string
  readonly met?: boolean
}

export interface Section {
  readonly title: string
  /** How it was measured, in Markdown. */
  readonly method: string
  readonly rows: readonly Row[]
}

/** A ratio that must not be less than `least`. */
export function atLeast(what: string, least: number, ratio: Spread): Row {
  return { what, target: `≥ ${least} x`, measured: times(ratio), met: ratio.median >= least }
}

/** A ratio that must not be more than `most`. */
export function atMost(what: string, most: number, ratio: Spread): Row {
  return { what, target: `≤ ${most} x`, measured: times(ratio), met: ratio.median <= most }
}

/** A quantity that must be below `limit`. */
export function below(what: string, limit: number, unit: string, spread: Spread): Row {
  return { what, target: `< ${limit} ${unit}`, measured: quantity(spread, unit), met: spread.median < limit }
}

export function told(what: string, measured: string): Row {
  return { what, measured }
}

/** `0.72 x [0.70..0.75]` */
export function times(ratio: Spread): string {
  return quantity(ratio, 'x')
}

/** `12 MB [11..14]`, without the range if its ends round to the same figure. */
export function quantity({ median, min, max }: Spread, unit: string): string {
  const range = rounded(min) === rounded(max) ? '' : ` [${rounded(min)}..${rounded(max)}]`
  return `${rounded(median)} ${unit}${range}`
}

/** Two significant digits, because a third one would be noise. */
export function rounded(value: number): string {
  return value.toLocaleString('en', { minimumSignificantDigits: 2, maximumSignificantDigits: 2, useGrouping: false })
}

/** What was measured for the first row that begins with `start`. @throws Error if there is none */
export function findMeasured({ title, rows }: Section, start: string): string {
  const row = rows.find(({ what }) => what.startsWith(start))
  if (row === undefined) throw new Error(`the section "${title}" has no row "${start}"`)
  return row.measured
}
