import { html } from 'hono/html'
import type { HtmlMarkup } from '../code-block.ts'

const PATHS = { ok: 'M6 12.5l4 4 8-9', warn: 'M12 6v7M12 17v.1', bad: 'M8 8l8 8M16 8l-8 8', off: 'M8 12h8' }

/** A state as a sign in a circle, in the color of the text around it. */
export function renderStatusIcon(state: keyof typeof PATHS): HtmlMarkup {
  return html`<svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><circle cx="12" cy="12" r="11"/><path d="${PATHS[state]}"/></svg>`
}
