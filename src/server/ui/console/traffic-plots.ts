import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import { HOUR_MS } from '../../../base/time-units.ts'
import type { HourlyTraffic } from '../../operations/activity/activity-history.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { formatMonthAndDay, formatTimeOfDay } from '../format.ts'
import type { RadioGroup } from '../radio-group.ts'

/** Positions are in percent and heights in pixels, so that text keeps its size at every width. */
const TOP = 8
const HEIGHT = 120

const RANGES = [
  { value: 'month', label: '30 days', steps: 30, stepMs: 24 * HOUR_MS, labelEvery: 8, format: formatMonthAndDay },
  { value: 'day', label: '24 hours', steps: 24, stepMs: HOUR_MS, labelEvery: 6, format: formatTimeOfDay },
] as const

export const TIME_RANGE_RADIO_GROUP: RadioGroup = { name: 'range', legend: 'Time span', options: RANGES }

interface Point {
  readonly label: string
  /** The share of provider downloads that needed no origin. Undefined if none was counted. */
  readonly hitRate: number | undefined
  readonly savedBytes: number
}

/** Hit rate and saved bytes, over a month and over a day. `TIME_RANGE_RADIO_GROUP` selects one. */
export function renderTrafficPlots(hours: readonly HourlyTraffic[], now: number): HtmlMarkup[] {
  return RANGES.map(({ value, label, steps, stepMs, labelEvery, format }) => {
    const start = (Math.floor(now / stepMs) - steps + 1) * stepMs
    const between = (from: number, to: number) => hours.filter(({ at }) => at >= from && at < to)
    const points = Array.from({ length: steps }, (_, step) => {
      const from = start + step * stepMs
      return { label: format(from), ...measure(between(from, from + stepMs)) }
    })
    const shown = between(start, now + 1)
    const { hitRate, savedBytes } = measure(shown)
    if (hitRate === undefined && shown.every(({ responses }) => responses === 0))
      return html`<p class="soft" data-range="${value}">Nothing was served to clients in the last ${label}.</p>`
    const labels = points.map(
      (point, step) =>
        step % labelEvery === 2 &&
        html`<text x="${formatSvgPercent(step + 0.5, steps)}" y="150" text-anchor="middle">${point.label}</text>`,
    )
    return html`<div class="plots" data-range="${value}">
${hitRate === undefined ? html`<p class="soft">No provider downloads were counted in the last ${label}.</p>` : hitFigure(hitRate, points, labels)}
<figure class="plot"><figcaption><strong>${prettyBytes(savedBytes)}</strong> not downloaded again in ${label}</figcaption>${savedPlot(points, labels)}</figure>
</div>`
  })
}

function measure(hours: readonly HourlyTraffic[]): Omit<Point, 'label'> {
  const sum = (key: keyof HourlyTraffic) => hours.reduce((total, hour) => total + hour[key], 0)
  const downloads = sum('providerHits') + sum('providerMisses')
  return {
    hitRate: downloads === 0 ? undefined : sum('providerHits') / downloads,
    // Hours that an older release stored can be negative, because it subtracted what was warmed.
    savedBytes: hours.reduce((total, { savedBytes }) => total + Math.max(0, savedBytes), 0),
  }
}

/** Names the first point that has downloads, because the counts may be younger than the rest of the history. */
function hitFigure(overall: number, points: readonly Point[], labels: unknown): HtmlMarkup {
  const rates = points.flatMap(({ hitRate }) => hitRate ?? [])
  const floor = Math.min(0.8, Math.floor(Math.min(...rates) * 5) / 5)
  const spots = points.flatMap(({ label, hitRate }, step) =>
    hitRate === undefined ? [] : { label, hitRate, x: step + 0.5, y: ((1 - hitRate) / (1 - floor)) * HEIGHT },
  )
  const since = spots[0]?.label
  const vertices = spots.map(({ x, y }) => `${x},${y.toFixed(1)}`).join(' ')
  const line = html`<svg y="${TOP}" width="100%" height="${HEIGHT}" overflow="visible" viewBox="0 0 ${points.length} ${HEIGHT}" preserveAspectRatio="none"><polyline points="${vertices}"/></svg>`
  const dots = spots.map(({ x, y, label, hitRate }) => {
    const tooltip = html`<title>${label}: ${formatPercent(hitRate)}</title>`
    return html`<circle cx="${formatSvgPercent(x, points.length)}" cy="${(TOP + y).toFixed(1)}" r="2.5">${tooltip}</circle>`
  })
  const chart = plot(
    `Hit rate since ${since}: between ${formatPercent(Math.min(...rates))} and ${formatPercent(Math.max(...rates))}.`,
    [floor, (1 + floor) / 2, 1].map(formatPercent),
    html`${line}\n${dots}${labels}`,
  )
  return html`<figure class="plot"><figcaption><strong>${formatPercent(overall)}</strong> of provider downloads were cache hits since ${since}</figcaption>${chart}</figure>`
}

function savedPlot(points: readonly Point[], labels: unknown): HtmlMarkup {
  const most = Math.max(...points.map(({ savedBytes }) => savedBytes))
  const unit = 10 ** Math.floor(Math.log10(Math.max(most, 1_000)))
  const top = ([1, 2, 4, 6, 8].find((factor) => factor * unit >= most) ?? 10) * unit
  const width = formatSvgPercent(0.7, points.length)
  const bars = points.map(({ label, savedBytes }, step) => {
    const height = Math.ceil((savedBytes / top) * HEIGHT)
    const x = formatSvgPercent(step + 0.15, points.length)
    const y = TOP + HEIGHT - height
    const isRunning = step === points.length - 1
    const tooltip = html`<title>${label}: ${prettyBytes(savedBytes)}${isRunning && ' so far'}</title>`
    return html`<rect x="${x}" y="${y}" width="${width}" height="${height}" class="${isRunning && 'now'}">${tooltip}</rect>`
  })
  return plot(
    `Bytes saved since ${points[0]?.label}: up to ${prettyBytes(most)} per bar.`,
    ['0', prettyBytes(top / 2), prettyBytes(top)],
    html`${bars}${labels}`,
  )
}

/** `scale` has the labels of the bottom, middle and top lines. */
function plot(description: string, scale: readonly string[], marks: HtmlMarkup): HtmlMarkup {
  const lines = scale.map((label, index) => {
    const y = TOP + HEIGHT - (index * HEIGHT) / 2
    return html`<line x2="100%" y1="${y}" y2="${y}"/><text x="-10" y="${y + 4}" text-anchor="end">${label}</text>`
  })
  return html`<svg width="100%" height="156" role="img" aria-label="${description}">${lines}${marks}</svg>`
}

export function formatSvgPercent(part: number, whole: number): string {
  return `${((part / whole) * 100).toFixed(2)}%`
}

function formatPercent(share: number): string {
  return `${Math.round(share * 100)}%`
}
