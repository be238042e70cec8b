import { requestAdmin } from '../../fixtures/admin-client.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { extractMainText } from './visit.ts'

/** Posts a form with the headers that a browser sends from a console page. */
export function postConsoleForm(
  mirror: TestMirror,
  page: string,
  fields: Record<string, string>,
  headers: Record<string, string> = {},
) {
  const own = {
    host: 'console.example',
    origin: 'http://console.example',
    'content-type': 'application/x-www-form-urlencoded',
  }
  const body = String(new URLSearchParams(fields))
  return requestAdmin(mirror, `//console/${page}`, {
    method: 'POST',
    token: null,
    body,
    headers: { ...own, ...headers },
  })
}

/** Returns a client that acts like a browser without JavaScript. */
export async function signInToConsole(mirror: TestMirror, token: string) {
  const [cookie = ''] =
    (await postConsoleForm(mirror, 'sign-in', { token })).headers['set-cookie']?.[0]?.split(';') ?? []
  return await resumeConsoleSession(mirror, cookie)
}

/** Like `signInToConsole`, for a browser that already has a session cookie. */
export async function resumeConsoleSession(mirror: TestMirror, cookie: string) {
  async function open(page: string, at = mirror) {
    const { status, text: html } = await requestAdmin(at, `//console/${page}`, { token: null, headers: { cookie } })
    return { status, html, text: extractMainText(html) }
  }
  const [, csrf = ''] = /name="csrf" value="([^"]+)"/.exec((await open('jobs')).html) ?? []
  const post = (page: string, fields: Record<string, string>, headers: Record<string, string> = {}) =>
    postConsoleForm(mirror, page, { csrf, ...fields }, { cookie, ...headers })
  return { cookie, open, post }
}
