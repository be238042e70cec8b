import { randomBytes } from 'node:crypto'
import type { Context } from 'hono'
import { getCookie } from 'hono/cookie'
import { html } from 'hono/html'
import { HOUR_MS } from '../../../base/time-units.ts'
import type { HonoNodeEnv } from '../../http/requests/request-log-context.ts'
import { setHttpOnlyCookie } from '../../http/requests/single-sign-on.ts'
import { usesHttps } from './console-forms.ts'
import { buildConsoleUrl, type RenderedConsolePage } from './console-page.ts'

/*
 * A browser that reloads the result of an action sends its form again. The IDs of the last forms that were carried out
 * are in a cookie, so that every replica of a fleet recognizes them.
 */

const COOKIE = 'terramirror-sent-forms'
const FIELD = 'form'
const FORM_ID = /^[0-9a-f]{12}$/
const MAX_FORMS = 32
const LIFETIME_MS = 7 * 24 * HOUR_MS

/** The name and value of the hidden field that identifies a form. */
export function createFormIdField(): readonly [string, string] {
  return [FIELD, randomBytes(6).toString('hex')]
}

export function isFormSent(context: Context, form: URLSearchParams): boolean {
  return listSentForms(context).includes(form.get(FIELD) ?? '')
}

export function markFormSent<Env extends HonoNodeEnv>(context: Context<Env>, form: URLSearchParams): void {
  const id = form.get(FIELD) ?? ''
  if (!FORM_ID.test(id)) return
  const ids = [...listSentForms(context), id].slice(-MAX_FORMS)
  const isSecure = usesHttps((context.env as Env['Bindings']).incoming)
  setHttpOnlyCookie(context, COOKIE, ids.join('.'), { lifetimeMs: LIFETIME_MS, isSecure })
}

export function renderSentFormPage(form: URLSearchParams): RenderedConsolePage {
  const title = 'This form was already sent'
  const item = form.get('q')
  const back = item && html`<a class="button" href="${buildConsoleUrl('item', { q: item })}">Back to the item</a>`
  const main = html`<div class="confirm"><h1>${title}</h1>
<ul><li>Nothing was done again.</li><li>The <a href="audit">audit log</a> has its result.</li></ul><p>${back}</p></div>`
  return { title, main }
}

function listSentForms(context: Context): string[] {
  return (getCookie(context, COOKIE) ?? '').split('.').filter((id) => FORM_ID.test(id))
}
