import { html } from 'hono/html'
import { shortDigest } from '../catalog/address-facts.ts'
import type { Markup } from '../code-block.ts'
import { formatClock, formatDate, formatSentence } from '../format.ts'

const PARTS = /(`[^`]+`|\b[0-9a-f]{64}\b|(?<!::)https?:\/\/[^\s/]+\/\S*[^\s.,;:)]|\d{4}-\d\d-\d\dT[\d:.]+Z)/

/** Makes a log message easier to read. URLs and digests are shortened, with the full value in a tooltip. */
export function message(text: string): Markup {
  const parts = formatSentence(text).split(PARTS)
  return html`${parts.map((part, index) => (index % 2 === 0 ? part : shorten(part)))}`
}

function shorten(part: string): Markup | string {
  if (part.startsWith('`')) return html`<code>${part.slice(1, -1)}</code>`
  if (part.startsWith('http')) return html`<span title="${part}">${part.split('/')[2]}</span>`
  if (!part.endsWith('Z')) return shortDigest(part)
  return Number.isNaN(Date.parse(part)) ? part : `${formatDate(part)} ${formatClock(part)}`
}
