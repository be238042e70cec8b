import { html } from 'hono/html'
import type { AuditedChange } from '../../operations/audit/audited-change.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { type HtmlContent, renderBreakableName } from '../elements.ts'
import { type ConsolePageContext, type RenderedConsolePage, renderPostForm } from './console-page.ts'
import { type ConsoleActionResult, createFormIdField } from './sent-forms.ts'

/** Something that an operator with write access does. */
export interface ConsoleAction {
  /** The action in the audit log. */
  readonly auditName: string
  /** Shows what `run` would do. */
  readonly preview?: (context: ConsolePageContext, form: URLSearchParams) => Promise<RenderedConsolePage>
  /** Calls `change.begin`, then acts. */
  readonly run: (
    context: ConsolePageContext,
    form: URLSearchParams,
    change: AuditedChange,
  ) => Promise<ConsoleActionResult>
}

export interface ConfirmationPageOptions {
  readonly title: string
  readonly effects: readonly HtmlContent[]
  /** Further controls. */
  readonly options?: HtmlContent
  /** Where the form is sent, with these hidden fields. A GET of this URL should show the preview again. */
  readonly action: string
  readonly fields: Iterable<readonly [string, string]>
  /** False if there is nothing to do. */
  readonly button: string | false
  readonly isDangerous?: boolean
  /** Where Cancel leads, or a control in its place. */
  readonly back: string | HtmlMarkup
}

/** The page that says what an action would do, and requests confirmation. */
export function renderConfirmationPage(
  context: ConsolePageContext,
  { title, effects, options, action, fields, button, isDangerous, back }: ConfirmationPageOptions,
): RenderedConsolePage {
  const cancel = typeof back === 'string' ? html`<a href="${back}">Cancel</a>` : back
  const content = html`<h1>${renderBreakableName(title)}</h1>${bullets(effects)}${options}
<p class="row">${button && html`<button class="${isDangerous ? 'danger' : 'primary'}">${button}</button>`} ${cancel}</p>
${button && html`<p><small>This is recorded in the audit log.</small></p>`}`
  return { title, main: html`<div class="confirm">${renderActionForm(context, { action, fields }, content)}</div>` }
}

/** A form that is carried out only once, even if the browser sends it again. */
export function renderActionForm(
  context: ConsolePageContext,
  { action, fields }: Pick<ConfirmationPageOptions, 'action' | 'fields'>,
  content: HtmlContent,
): HtmlMarkup {
  const inputs = [...fields, createFormIdField()].map(
    ([name, value]) => html`<input type="hidden" name="${name}" value="${value}">`,
  )
  return renderPostForm(context, action, html`${inputs}${content}`)
}

/** The page that says what an action did. */
export function renderActionResultPage(
  title: string,
  effects: readonly HtmlContent[],
  back: string,
): RenderedConsolePage {
  return {
    title,
    main: html`<div class="confirm"><h1>${renderBreakableName(title)}</h1>${bullets(effects)}<p><a class="button" href="${back}">Back to the item</a></p></div>`,
  }
}

export function renderCheckbox(name: string, label: string, consequence: string): HtmlMarkup {
  return html`<p class="check"><label><input type="checkbox" name="${name}">${label}</label> <small>${consequence}</small></p>`
}

function bullets(items: readonly HtmlContent[]): HtmlMarkup {
  return html`<ul>${items.filter(Boolean).map((item) => html`<li>${item}</li>`)}</ul>`
}
