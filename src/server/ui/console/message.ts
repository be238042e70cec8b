import { html } from 'hono/html'
import type { HtmlMarkup } from '../code-block.ts'
import { type HtmlContent, renderBreakableName } from '../elements.ts'
import { formatAsSentence, formatDate, formatTimeOfDay } from '../format.ts'

const QUOTED_VALUE = /"(?:[^"\\]|\\.)*"/.source
const COMMAND = /(?<![^ (])`[^`]+`/.source
const DIGEST = /(?<![^ (])(?:zh:)?[0-9a-f]{64}\b/.source
const TIME = /(?<= )\d{4}-\d\d-\d\dT[\d:.]+Z/.source
/** The clause that refers a client to the operator, who is the reader here. The history stores only whole messages. */
const REFERRAL = /[;.] (?:[\w ]+, or )?(?:ask|give) (?:its|the|the mirror's) operator\b.*?(?=\. |\.?$)/.source

const QUOTED_VALUE_OR_REFERRAL = new RegExp(`(${QUOTED_VALUE})|${REFERRAL}`, 'gi')
const MARKED_PART = new RegExp(`(${[QUOTED_VALUE, COMMAND, DIGEST, TIME].join('|')})`)

/**
 * Makes a log message easier to read. No value is shortened: any URL or digest may be one that the mirror compared,
 * and the difference may be in its last character.
 */
export function renderLogMessageAsHtml(text: string): HtmlMarkup {
  const parts = formatAsSentence(text.replaceAll(QUOTED_VALUE_OR_REFERRAL, '$1')).split(MARKED_PART)
  return html`${parts.map((part, index) => (index % 2 === 0 ? renderBreakableName(part) : renderMarkedPart(part)))}`
}

function renderMarkedPart(part: string): HtmlContent {
  if (part.startsWith('`')) return html`<code>${part.slice(1, -1)}</code>`
  if (!part.endsWith('Z')) return html`<code class="exact">${part}</code>`
  return Number.isNaN(Date.parse(part)) ? part : `${formatDate(part)} ${formatTimeOfDay(part)}`
}
