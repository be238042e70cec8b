import { hash, randomBytes } from 'node:crypto'
import type { Context } from 'hono'
import { getCookie } from 'hono/cookie'
import { html } from 'hono/html'
import { LRUCache } from 'lru-cache'
import { maxEntries } from '../../../base/max-entries.ts'
import { HOUR_MS } from '../../../base/time-units.ts'
import type { HonoNodeEnv } from '../../http/requests/request-log-context.ts'
import { setHttpOnlyCookie } from '../../http/requests/single-sign-on.ts'
import { usesHttps } from './console-forms.ts'
import { buildConsoleUrl, type RenderedConsolePage } from './console-page.ts'

const COOKIE = 'terramirror-sent-forms'
const FIELD = 'form'
const FORM_ID = /^[0-9a-f]{12}$/
const MAX_FORMS = 32
const LIFETIME_MS = 7 * 24 * HOUR_MS
const MAX_RESULTS = 100

/** The page that shows what an action did, or the URL of that page. */
export type ConsoleActionResult = RenderedConsolePage | string

/** The name and value of the hidden field that identifies a form. */
export function createFormIdField(): readonly [string, string] {
  return [FIELD, randomBytes(6).toString('hex')]
}

/**
 * A browser sends a form again after a double click, or to reload its result. The replica that carried it out shows the
 * result again. The others recognize the form by a cookie with the IDs of the last forms that were carried out.
 */
export class SentForms {
  /** By the digest of a form, which covers its session's CSRF token. Undefined after a failure. */
  readonly #results = new LRUCache<string, Promise<ConsoleActionResult | undefined>>(maxEntries(MAX_RESULTS))

  /** Calls `run` unless the form was carried out before. Waits if that is happening now. */
  async runOnce<Env extends HonoNodeEnv>(
    context: Context<Env>,
    form: URLSearchParams,
    run: () => Promise<ConsoleActionResult>,
  ): Promise<{ result: ConsoleActionResult; isRepeat: boolean }> {
    const id = form.get(FIELD) ?? ''
    if (!FORM_ID.test(id)) return { result: await run(), isRepeat: false }
    const key = hash('sha256', `${context.req.path}?${form}`)
    const earlier = this.#results.get(key)
    const own = Promise.withResolvers<ConsoleActionResult | undefined>()
    this.#results.set(key, own.promise)
    let success = await earlier
    try {
      if (success !== undefined) return { result: addRepeatNote(success), isRepeat: true }
      if (listSentForms(context).includes(id)) return { result: renderSentFormPage(form), isRepeat: true }
      const result = await run()
      const hasFailed = typeof result !== 'string' && result.status !== undefined
      if (!hasFailed) success = result
      return { result, isRepeat: false }
    } finally {
      own.resolve(success)
      // After a double click, the browser ignores the first response with its cookie.
      if (success !== undefined) markFormSent(context, id)
    }
  }
}

function markFormSent<Env extends HonoNodeEnv>(context: Context<Env>, id: string): void {
  const ids = [...new Set([...listSentForms(context), id])].slice(-MAX_FORMS)
  const isSecure = usesHttps((context.env as Env['Bindings']).incoming)
  setHttpOnlyCookie(context, COOKIE, ids.join('.'), { lifetimeMs: LIFETIME_MS, isSecure })
}

/** The form may be old, so its result must not pass for a new one. */
function addRepeatNote(result: ConsoleActionResult): ConsoleActionResult {
  if (typeof result === 'string') return result
  const note = html`<p class="note">This is the result from the first time that this form was sent. Nothing was done again.</p>`
  return { ...result, main: html`${result.main}${note}` }
}

function renderSentFormPage(form: URLSearchParams): RenderedConsolePage {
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
