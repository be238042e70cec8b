import type { IncomingMessage } from 'node:http'
import type { TLSSocket } from 'node:tls'
import type { Context } from 'hono'
import { createInvalidRequestError } from '../../admin/request-problems.ts'
import type { HonoNodeEnv } from '../../http/requests/request-log-context.ts'
import { equalsInConstantTime } from '../../http/requests/sessions.ts'
import { parseReturnToPath } from '../../http/requests/single-sign-on.ts'
import type { ConsoleSession } from './console-page.ts'

const DIRECTORY = '/console/'

/**
 * The fields of a form that this console has rendered for this session.
 * @throws MirrorError `REQUEST_INVALID`
 */
export async function readConsoleForm(
  { env, req }: { readonly env: HonoNodeEnv['Bindings']; readonly req: Pick<Context['req'], 'text'> },
  { csrfToken }: ConsoleSession,
): Promise<URLSearchParams> {
  assertSameOrigin(env.incoming)
  const form = new URLSearchParams(await req.text())
  if (equalsInConstantTime(form.get('csrf') ?? '', csrfToken)) return form
  throw createInvalidRequestError([
    'the form belongs to another session, so nothing was done; go back, reload that page, and try again',
  ])
}

/** @throws MirrorError `REQUEST_INVALID` */
export function assertSameOrigin({ headers }: IncomingMessage): void {
  // A reverse proxy may replace `Host`, but no page can set `Sec-Fetch-Site`.
  const site = headers['sec-fetch-site']
  const origin = URL.parse(headers.origin ?? '')
  if (origin !== null && (site === undefined ? origin.host === headers.host : site === 'same-origin')) return
  throw createInvalidRequestError(['Origin: the form was not sent from this console'])
}

/** For the POST of a form. */
export function usesHttps({ socket, headers }: IncomingMessage): boolean {
  return (socket as TLSSocket).encrypted || headers.origin?.startsWith('https:') === true
}

/** The page on which the form of a POST can be filled in again. Empty, which means the overview, if it is unknown. */
export function findPageOfForm({ headers }: IncomingMessage): string {
  const referrer = URL.parse(headers.referer ?? '')
  const page = referrer?.pathname.includes(DIRECTORY) ? toConsolePath(referrer) : ''
  // The preview of a warm depends on pasted text, which is not in its URL.
  return page.startsWith('warm') ? 'jobs' : parseReturnToPath(page)
}

/** The page and query of a URL of the console, without any prefix of a reverse proxy. */
export function toConsolePath({ pathname, search }: URL): string {
  return pathname.slice(pathname.lastIndexOf(DIRECTORY) + DIRECTORY.length) + search
}
